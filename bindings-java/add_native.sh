#!/bin/sh
# Copies a native library to the folder of its platform, where NativeLibrary.java looks for it in the jar.
# Usage: bindings-java/add_native.sh RUST_TARGET BUILT_DIRECTORY NATIVES_DIRECTORY
set -eu
processor=${1%%-*}
case $1 in
*-linux-gnu) platform=linux-$processor file=libquorlock_java.so ;;
*-linux-musl) platform=linux-$processor-musl file=libquorlock_java.so ;;
*-apple-darwin) platform=macos-$processor file=libquorlock_java.dylib ;;
*-windows-*) platform=windows-$processor file=quorlock_java.dll ;;
*) echo "add_native.sh: unknown target $1" >&2 && exit 2 ;;
esac
mkdir -p "$3/$platform"
cp "$2/$file" "$3/$platform/$file"
