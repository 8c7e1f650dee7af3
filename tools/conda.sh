#!/bin/bash
# Installs packages from conda-forge into DIRECTORY, unless the same ones are there already. Needs no conda or micromamba.
# Exits with 3 if conda-forge does not have them. Concurrent calls run one at a time.
# Usage: tools/conda.sh [--platform win-64] DIRECTORY 'PACKAGE ==VERSION'...
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
venv=$root/target/conda-tools
exec 9<"$0"
flock 9
if [ ! "$venv/.made" -nt "$0" ]; then
    "$root/tools/venv.sh" "$venv" py-rattler==0.28.0
    touch "$venv/.made"
fi
exec "$venv/bin/python" "$root/tools/conda.py" "$@"
