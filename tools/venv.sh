#!/bin/bash
# Creates a virtual environment, and passes the other arguments to `pip install`. Usage: tools/venv.sh FOLDER ARGUMENTS...
# It uses the pip of maturin's environment, because installing pip takes longer than most installations.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
make --silent -C "$root" target/tools/.made
"${PYTHON:-python3}" -m venv --clear --without-pip "$1"
"$root/target/tools/bin/python" -m pip --python "$1/bin/python" install --quiet --disable-pip-version-check "${@:2}"
