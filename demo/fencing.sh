#!/bin/bash
# Installs the wheel as a user would, and runs the fencing demo for so many seconds (60). DIST has the wheel. Writes to
# target/demo-fencing only.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
dist=$(cd "${DIST:?the folder with the wheel}" && pwd)
out=$(dirname "$here")/target/demo-fencing
mkdir -p "$out"

echo "demo: the wheel into a new virtual environment"
"$here/../tools/venv.sh" "$out/python" --no-index "$dist"/quorlock-*.whl

exec "$out/python/bin/python" -B "$here/fencing.py" "$out" "${1:-60}"
