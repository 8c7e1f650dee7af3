#!/bin/bash
# Builds the workers of tests/faults/NAME beside the packages that tests/faults/install.sh has installed in target/killrun, and runs them.
# Usage: tests/faults/workers.sh NAME [arguments of its run.py]
set -euo pipefail
name=$1; shift
root=$(cd "$(dirname "$0")/../.." && pwd)
here=$root/tests/faults/$name
out=$root/target/killrun

cp "$here/worker.mjs" "$out/node/$name.mjs"
export PKG_CONFIG_PATH=$out/prefix/lib/pkgconfig
# shellcheck disable=SC2046
cc -std=c23 -D_DEFAULT_SOURCE -O2 -Wall -Wextra -Werror -o "$out/$name-c" "$here/worker.c" \
  $(pkg-config --cflags --libs quorlock) -Wl,-rpath,"$out/prefix/lib"
exec "${PYTHON:-python3}" -B "$here/run.py" "$out" "$@"
