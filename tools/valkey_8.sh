#!/bin/bash
# Fetches Valkey 8, which conda-forge does not have, from Debian's backports: DIRECTORY/valkey-8.0/bin/redis-server. It runs on
# Debian 12; on other systems this script only prints a message.
set -euo pipefail
if ! grep -qs ^12 /etc/debian_version; then
    echo "servers: Valkey 8 comes from Debian 12, and this is something else" >&2
    exit
fi
mkdir -p "$1/valkey-8.0/bin" "$1/valkey-8.0/lists/partial"
cd "$1/valkey-8.0"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm-backports main" >sources.list
apt() {
    apt-get -qq -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$PWD/lists" \
        -o Dir::Cache="$PWD" -o Acquire::Languages=none -o APT::Sandbox::User="$(id -un)" "$@"
}
apt update
apt download valkey-tools
dpkg-deb --extract valkey-tools_*.deb .
ln -s ../usr/bin/valkey-check-rdb bin/redis-server # a multi-call binary: its name selects the server
bin/redis-server --version | grep -q " v=8\."
