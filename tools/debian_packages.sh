#!/bin/bash
# Unpacks packages from another Debian suite into DIRECTORY, without changing the system's package sources.
# Usage: tools/debian_packages.sh SUITE DIRECTORY PACKAGE...
set -euo pipefail
mkdir -p "$2/lists/partial"
cd "$2"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $1 main" >sources.list
apt() {
    apt-get -qq -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$PWD/lists" \
        -o Dir::Cache="$PWD" -o Acquire::Languages=none -o APT::Sandbox::User="$(id -un)" "$@"
}
apt update
apt download "${@:3}"
for package in *.deb; do dpkg-deb --extract "$package" . && rm "$package"; done
