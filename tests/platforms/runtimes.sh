#!/bin/bash
# Runs the conformance scenarios and the tests of exits and lost leases on Bun and Deno, with the built package.
# Usage: DIST=target/dist/PROFILE tests/platforms/runtimes.sh [bun|deno|processes]...
set -euo pipefail
cd "$(dirname "$0")/../.."
export RUNTIMES=$PWD/target/runtimes QUORLOCK_TESTBED=$PWD/target/ci/quorlock-testbed
# Bun and Deno must not send crash reports or look for updates.
export NO_COLOR=1 DO_NOT_TRACK=1 DENO_NO_UPDATE_CHECK=1 DENO_DIR=$RUNTIMES/deno-cache
python=$PWD/target/test-python/bin/python
package=$RUNTIMES/js/bindings-node

install() {
    tools/conda.sh "$RUNTIMES/deno" 'deno ==2.8.0'
    # This is Bun's own package. conda-forge's build of 1.3.11 crashes whenever a worker thread ends, even an empty one.
    npm install --prefix "$RUNTIMES/bun" --ignore-scripts --no-audit --no-fund --loglevel=error \
        "binary@npm:@oven/bun-linux-$(uname -m | sed s/x86_64/x64/)@1.5.0"

    # The tests find the package and the scenarios by relative paths, so the tarball is unpacked into the repository's layout.
    rm -rf "$RUNTIMES/js" && mkdir -p "$package" "$RUNTIMES/js/tests"
    tar -xf "$DIST"/quorlock-*.tgz -C "$package" --strip-components=1
    cp -r bindings-node/tests "$package"
    cp -r tests/conformance "$RUNTIMES/js/tests"
}

# A background job of a script ignores SIGINT and SIGQUIT, which the tests of Ctrl-C need.
pytest() { env --default-signal "$python" -m pytest -q -c bindings-python/pyproject.toml "$@"; }

on_bun() { cd "$package" && "$RUNTIMES/bun/node_modules/binary/bin/bun" test --timeout 120000 ./tests/conformance.test.js; }
on_deno() { cd "$package" && "$RUNTIMES/deno/bin/deno" test --allow-all --no-check tests/conformance.test.js; }
on_processes() { pytest tests/platforms/runtimes_processes.py; }

install
[ $# -gt 0 ] || set -- bun deno processes
# The parts spend most of their time waiting, so they run concurrently.
trap 'kill 0' INT
declare -A jobs
for part; do
    "on_$part" >"$RUNTIMES/$part.log" 2>&1 &
    jobs[$part]=$!
done
failed=0
for part; do
    wait "${jobs[$part]}" || failed=1
    echo "== $part"
    cat "$RUNTIMES/$part.log"
done
exit $failed
