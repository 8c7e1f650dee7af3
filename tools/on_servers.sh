#!/bin/bash
# Runs a command once with each server of target/servers first in the PATH, also after it has failed with one.
set -uo pipefail
failed=0
for home in "$(cd "$(dirname "$0")/.." && pwd)"/target/servers/*/; do
    echo "== $(basename "$home")"
    PATH=${home}bin:$PATH "$@" || failed=1
done
exit $failed
