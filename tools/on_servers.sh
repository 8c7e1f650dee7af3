#!/bin/bash
# Runs a command once for each server in target/servers, with that server first in the PATH. Continues after a failure.
set -uo pipefail
failed=0
for home in "$(cd "$(dirname "$0")/.." && pwd)"/target/servers/*/; do
    echo "== $(basename "$home")"
    PATH=${home}bin:$PATH "$@" || failed=1
done
exit $failed
