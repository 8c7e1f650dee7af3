#!/bin/sh
# Packs the static command with its licences. It must have been built on this Debian or Ubuntu machine, whose glibc it contains.
# Usage: tools/release/command_archive.sh BINARY FOLDER
set -eu
root=$(dirname "$0")/../..
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=quorlock-cli-$("$1" --version | cut -d ' ' -f 2)-$(uname -m)-linux

install -D "$1" "$work/$name/quorlock"
cp "$root"/LICENSE-* "$work/$name"
{
    echo "This command is linked statically with glibc, from this source package:"
    dpkg-query --show --showformat '${source:Package} ${source:Version}' "libc6:$(dpkg --print-architecture)"
    sed -n 's/^PRETTY_NAME="\(.*\)"/ of \1/p' /etc/os-release
    printf 'To link it with another glibc, run "make cli" in the source of quorlock.\n\n'
    cat /usr/share/doc/libc6/copyright /usr/share/common-licenses/LGPL-2.1
} >"$work/$name/LICENSE-GLIBC"
mkdir -p "$2"
tar -czf "$2/$name.tar.gz" --owner=0 --group=0 -C "$work" "$name"
