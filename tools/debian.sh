#!/bin/bash
# Unpacks packages of any Debian release and architecture, with their dependencies, into DIRECTORY, unless the same ones are there already.
# Installs nothing on this machine.
# Usage: tools/debian.sh DIRECTORY SUITE ARCHITECTURE PACKAGE...
set -euo pipefail
request=${*:2}
mkdir -p "$1"
cd "$1"
! grep -qsxF "$request" .unpacked || exit 0
rm -rf .apt
mkdir -p .apt/lists/partial .apt/archives/partial
: >.apt/status
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $2 main" >.apt/sources.list
options=(-qq -o Dir::Etc::SourceList="$PWD/.apt/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$PWD/.apt/lists"
    -o Dir::State::Status="$PWD/.apt/status" -o Dir::Cache="$PWD/.apt" -o APT::Architecture="$3" -o APT::Architectures="$3"
    -o Acquire::Languages=none -o APT::Sandbox::User="$(id -un)")
mapfile -t packages < <(apt-get "${options[@]}" update >&2 &&
    apt-get "${options[@]}" install --print-uris --no-install-recommends "${@:4}" | sed -n "s/^'[^']*' \([^_]*\)_.*/\1/p")
(cd .apt/archives && apt-get "${options[@]}" download "${packages[@]}")
for package in .apt/archives/*.deb; do dpkg-deb --extract "$package" .; done
[ -e lib ] || ln -s usr/lib lib
rm -rf .apt
echo "$request" >.unpacked
