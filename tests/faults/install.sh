#!/bin/bash
# Installs the packages as a user would, into the folder that is given, for tests with workers in several languages.
# DIST has the wheel, the npm tarball and the jar, PROFILE is the cargo profile of the C library.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
dist=$(cd "${DIST:?the folder with the wheel, the npm tarball and the jar}" && pwd)
mkdir -p "$1"
out=$(cd "$1" && pwd)

"$root/tools/venv.sh" "$out/python" --no-index "$dist"/quorlock-*.whl

rm -rf "$out/node" && mkdir "$out/node"
echo '{"private": true}' >"$out/node/package.json"
(cd "$out/node" && npm install --silent --no-audit --no-fund "$dist"/quorlock-*.tgz)

rm -rf "$out/java" && mkdir "$out/java"
cp "$dist"/quorlock-[0-9]*[0-9].jar "$out/java/quorlock.jar"

PREFIX=$out/prefix "$root/bindings-c/install.sh" "$root/target/${PROFILE:-ci}"
