#!/bin/sh
# Installs the library, its header, and what pkg-config and CMake look for, from a folder where cargo has built it. Builds nothing:
#   PREFIX=/usr/local [LIBDIR=/usr/local/lib] [DESTDIR=/tmp/package] bindings-c/install.sh target/release
set -eu

built=$1
here=$(dirname "$0")
header=$here/../include/quorlock.h
prefix=${PREFIX:-/usr/local}
case $prefix in /*) ;; *) prefix=$PWD/$prefix ;; esac
libdir=${LIBDIR:-$prefix/lib}
case $libdir in /*) ;; *) libdir=$PWD/$libdir ;; esac
case $libdir in "$prefix"/*) shown="\${prefix}${libdir#"$prefix"}" ;; *) shown=$libdir ;; esac
lib=${DESTDIR:-}$libdir
include=${DESTDIR:-}$prefix/include
version=$(sed -n 's/^#define QUORLOCK_VERSION "\(.*\)"$/\1/p' "$header")

install -d "$lib/pkgconfig" "$lib/cmake/quorlock" "$include"
install -m 755 "$built/libquorlock.so" "$lib/libquorlock.so.$version"
ln -sf "libquorlock.so.$version" "$lib/libquorlock.so.0"
ln -sf libquorlock.so.0 "$lib/libquorlock.so"
install -m 644 "$header" "${header}pp" "$include"
for file in pkgconfig/quorlock.pc cmake/quorlock/quorlock-config.cmake cmake/quorlock/quorlock-config-version.cmake; do
    sed "s|@PREFIX@|$prefix|; s|@LIBDIR@|$shown|; s|@VERSION@|$version|" "$here/${file##*/}.in" >"$lib/$file"
done

# The static library becomes one object that shows only our functions. Otherwise Rust's standard library would be there twice in
# a program that links a second library in Rust. Where GNU ld is missing, it stays as it is. For another processor the tools have
# other names, which begin with BINUTILS.
tools=${BINUTILS:-}
if command -v "${tools}ld.bfd" >/dev/null; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    sed -n 's/.*\b\(quorlock_[a-z_]*\)(.*/\1/p' "$header" | sort -u >"$work/ours"
    sed 's/^/--undefined=/' "$work/ours" >"$work/roots"
    # Without groups: the other library's copy of one would take the place of ours. Without the bitcode, which is for rustc.
    "${tools}ld.bfd" -r --gc-sections --force-group-allocation "@$work/roots" "$built/libquorlock.a" -o "$work/quorlock.o"
    "${tools}objcopy" --keep-global-symbols="$work/ours" --remove-section=.llvmbc --remove-section=.llvmcmd "$work/quorlock.o"
    "${tools}ar" rcs "$work/libquorlock.a" "$work/quorlock.o"
    built=$work
fi
install -m 644 "$built/libquorlock.a" "$lib/libquorlock.a"
