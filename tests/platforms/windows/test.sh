#!/bin/bash
# Runs the conformance scenarios in four languages, and the tests of this folder, under Wine against Linux servers. build.sh comes first.
# Usage: test.sh [SUITE...]
set -euo pipefail
cd "$(dirname "$0")/../../.."
. tests/platforms/windows/wine.sh

coproc python3 $here/testbed_server.py "${QUORLOCK_TESTBED:-$PWD/target/ci/quorlock-testbed}"
read -r QUORLOCK_TESTBED_PORT <&"${COPROC[0]}"
export QUORLOCK_TESTBED_PORT QUORLOCK_TESTBED=Z:$work/bin/testbed-relay.exe QUORLOCK_WINDOWS=Z:$work
export PYTHONPATH="Z:$work/site" PYTHONPYCACHEPREFIX=Z:$work/pycache NODE_PATH=Z:$work/project/node_modules

pytest() { windows "$work/conda/python.exe" -m pytest -q -c bindings-python/pyproject.toml --rootdir . -o markers=xdist_group "$@"; }

# Repeating the scenarios on a cluster, and those for databases in each language, would run no further Windows code.
suite_rust() { windows "$work/bin/scenarios.exe" --test-threads 2 --skip on_a_cluster:: --format terse; }
suite_c() { windows "$work/bin/conformance.exe" tests/conformance/*.scenario; }
suite_queue() { windows "$work/bin/completion_queue.exe"; }
suite_node() { windows_node --test-reporter=tap bindings-node/tests/conformance.test.js; }
suite_python() { pytest bindings-python/tests/test_conformance.py -k 'test_conformance[sync-'; }
suite_asyncio() { pytest bindings-python/tests/test_conformance.py -k 'test_conformance[async-'; }
suite_system() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca -keyout "$work/ca.key" -out "$work/ca.pem" 2>/dev/null
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -CA "$work/ca.pem" -CAkey "$work/ca.key" \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost -keyout "$work/server.key" -out "$work/server.pem" 2>/dev/null
    pytest $here
}

lane() {
    local failed=0
    for suite in "$@"; do
        "suite_$suite" >"$work/$suite.log" 2>&1 || { echo "FAILED: $suite" >>"$work/$suite.log" && failed=1; }
        flock "$work" cat "$work/$suite.log"
    done
    return $failed
}

# The scenarios mostly wait, so three lanes share the processor well.
lanes=("rust system" "c queue node" "python asyncio")
[ $# = 0 ] || lanes=("$@")
start_wine
running=()
for suites in "${lanes[@]}"; do
    # shellcheck disable=SC2086
    lane $suites &
    running+=($!)
done
failed=0
for one in "${running[@]}"; do wait "$one" || failed=1; done
exit $failed
