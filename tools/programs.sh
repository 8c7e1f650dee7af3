#!/bin/bash
# Unpacks Debian's server packages into a folder, under usr/bin and usr/sbin. Installing them would start them as services.
set -euo pipefail
packages=(prometheus etcd-server etcd-client pgbouncer)
packages+=(pgpool2 '^libmemcached11(t64)?$' '^libhashkit2(t64)?$') # with its libraries, which Debian 13 has renamed
packages+=(mariadb-server) # for its ed25519 plugin
packages+=(galera-4)
mkdir -p "$1"
cd "$1"
download() { apt-get download -qq -o APT::Sandbox::User="$(id -un)" "${packages[@]}"; }
download || { $([ "$(id -u)" = 0 ] || echo sudo) apt-get update -qq && download; }
for package in *.deb; do dpkg -x "$package" . && rm "$package"; done
