#!/bin/bash
# Runs the Python tests on free-threaded Python, except for those in free_threaded_excluded.txt.
# Usage: tests/platforms/free_threaded.sh WHEEL [PYTEST_ARGUMENT...]
set -euo pipefail
cd "$(dirname "$0")/../.."
home=target/runtimes/python-3.14t
# The tests start many interpreters, and each would otherwise compile its imports again.
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX=$PWD/target/runtimes/pycache
excluded() { awk -v kind="$1" '$1 == kind { print $2 }' tests/platforms/free_threaded_excluded.txt; }

tools/conda.sh $home 'python ==3.14.7 *_cp314t' pip
cat bindings-python/requirements-{test,hosts}.txt | grep -vFf <(excluded package | sed 's/$/==/') >$home/requirements.txt
pip() { $home/bin/python -m pip install --quiet --disable-pip-version-check --root-user-action ignore --no-compile "$@"; }
pip --only-binary :all: -r $home/requirements.txt
pip --force-reinstall --ignore-requires-python "$1"

# PYTHON_GIL stays unset: it would hide a module that enables the GIL, which otherwise causes a warning and fails the test.
# A background job of a script ignores SIGINT and SIGQUIT, which the tests of Ctrl-C need.
mapfile -t options < <(excluded file | sed 's|^|--ignore=bindings-python/tests/|')
options+=(-k "not ($(excluded tests | paste -sd ' ' | sed 's/ / or /g'))")
env -u PYTHON_GIL --default-signal PYTHONPATH=tests/testbed $home/bin/python -m pytest -q -n 3 --dist loadgroup -p slow_marker \
    bindings-python/tests "${options[@]}" "${@:2}"
