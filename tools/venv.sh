#!/bin/bash
# A new virtual environment, with what `pip install` makes of the other arguments: tools/venv.sh FOLDER ARGUMENTS...
# It borrows the pip that is beside maturin. To give it one of its own takes longer than most installations.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
make --silent -C "$root" target/tools/.made
"${PYTHON:-python3}" -m venv --clear --without-pip "$1"
"$root/target/tools/bin/python" -m pip --python "$1/bin/python" install --quiet --disable-pip-version-check "${@:2}"
