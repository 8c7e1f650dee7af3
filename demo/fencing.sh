#!/bin/bash
# Installs the wheel from DIST as a user would, and runs the fencing demo for the given number of seconds (default: 60). Writes only to
# target/demo-fencing.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
dist=$(cd "${DIST:?the folder with the wheel}" && pwd)
out=$(dirname "$here")/target/demo-fencing
mkdir -p "$out"

echo "demo: the wheel into a new virtual environment"
"$here/../tools/venv.sh" "$out/python" --no-index "$dist"/quorlock-*.whl

exec "$out/python/bin/python" -B "$here/fencing.py" "$out" "${1:-60}"
