#!/bin/sh
# Packs the C library as a relocatable archive. The arguments are the platform, cargo's output folder, and the archive's folder.
#   bindings-c/archive.sh x86_64-unknown-linux-gnu target/x86_64-unknown-linux-gnu/release target/packages
set -eu

triple=$1
built=$2
out=$3
root=$(dirname "$0")/..
processor=${triple%%-*}
if [ "$processor" != "$(uname -m)" ]; then
    export BINUTILS="$processor-linux-gnu-"
    command -v "${BINUTILS}ld.bfd" >/dev/null || { echo "${BINUTILS}ld.bfd is needed: binutils-$processor-linux-gnu" >&2; exit 1; }
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=quorlock-$(sed -n 's/^#define QUORLOCK_VERSION "\(.*\)"$/\1/p' "$root/include/quorlock.h")-$triple
prefix=$work/$name
PREFIX=$prefix LIBDIR='' DESTDIR='' "$root/bindings-c/install.sh" "$built"
# Make the prefix relative to the location of these files.
sed -i "s|$prefix|\${pcfiledir}/../..|" "$prefix/lib/pkgconfig/quorlock.pc"
sed -i "s|$prefix|\${CMAKE_CURRENT_LIST_DIR}/../../..|" "$prefix/lib/cmake/quorlock/quorlock-config.cmake"
cp "$root"/LICENSE-* "$root/bindings-c/README.md" "$prefix"
mkdir -p "$out"
tar -czf "$out/$name.tar.gz" --owner=0 --group=0 -C "$work" "$name"
