#!/bin/bash
# Builds the workspace with `--cfg quorlock_portable`, which selects the code for macOS on Linux, and runs tests on it.
# Usage: tests/platforms/portable.sh build
#        tests/platforms/portable.sh rust [ARGUMENT...]   the Rust tests, with these arguments for the test harness
#        tests/platforms/portable.sh bindings             the scenarios in Python and Node.js, the command line, and the process tests in C
#        tests/platforms/portable.sh timing               the process tests in C that have upper bounds on real time
set -euo pipefail
cd "$(dirname "$0")/../.."
native=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# RUSTFLAGS would recompile every dependency. The wrapper adds the flag to the workspace's own crates only.
# The folder is fixed, so that a build from `make test-all`'s idle lane is found later.
export CARGO_TARGET_DIR=$PWD/target/portable RUSTC_WORKSPACE_WRAPPER=$PWD/tests/platforms/portable_rustc.sh
built=$CARGO_TARGET_DIR/ci work=$CARGO_TARGET_DIR/work
export QUORLOCK_TESTBED=$built/quorlock-testbed
rust_tests=(cargo test --profile ci -p quorlock -p quorlock-tests --no-default-features --no-fail-fast --lib --test servers)

# Starts from the dependencies of the native build, whose own programs other tests may be using.
copy_dependencies() {
    [ ! -d "$built" ] && [ -d "$native/ci/build" ] || return 0
    mkdir -p "$built"
    flock "$native/ci/.cargo-lock" tar -cC "$native/ci" --format=posix --exclude='*quorlock*' build | tar -xC "$built"
}

build() {
    copy_dependencies
    "${rust_tests[@]}" --quiet --no-run
    cargo build --quiet --profile ci -p quorlock-python -p quorlock-node -p quorlock-c
}

rust() { "${rust_tests[@]}" -- "$@"; }

# Without an event loop of its own to poll, asyncio gets every reply from the runtime thread.
python_scenarios() {
    cp -r bindings-python/python/quorlock "$work"
    cp "$built"/lib_quorlock.so "$work/quorlock/_quorlock.abi3.so"
    PYTHONPATH=$work target/test-python/bin/python -m pytest -q -n 2 bindings-python/tests/test_conformance.py -k 'test_conformance[async-'
}

node_scenarios() {
    mkdir "$work/node"
    git ls-files bindings-node | tar -cT - | tar -xC "$work/node" --strip-components=1
    cp "$built/libquorlock_node.so" "$work/node/quorlock.linux-$(node -p process.arch)-gnu.node"
    ln -s "$PWD/tests" "$work/tests"
    node --test-reporter=tap "$work/node/tests/conformance.test.js" | grep -vE '^(# Subtest|ok |  (---|\.\.\.|duration_ms|type))'
    command_line
}

# Without subreapers, `quorlock run` tracks the job by giving it a process group of its own.
command_line() {
    local url said
    coproc bed { "$QUORLOCK_TESTBED"; }
    echo server >&"${bed[1]}"
    read -r _ url <&"${bed[0]}"
    # shellcheck disable=SC2016
    said=$(QUORLOCK_URL=$url node "$work/node/cli.js" run job -- sh -c 'echo $(($(cut -d" " -f5 /proc/$$/stat) == $$)) $((QUORLOCK_FENCE > 0))' 2>&1)
    [ "$said" = "1 1" ] || { echo "quorlock run: $said" && return 1; }
    echo "ok quorlock run puts the job in its own process group"
}

c_programs() { # NAME...
    cp "$built/libquorlock.so" "$work/libquorlock.so.0"
    for name in "$@"; do
        gcc -std=c23 -DUNOPTIMIZED_CORE -Iinclude "bindings-c/tests/$name.c" "$work/libquorlock.so.0" -Wl,-rpath,"$work" -pthread -lm -o "$work/$name"
        timeout 240 "$work/$name"
    done
}

c_process() { c_programs guest cancel daemon request completion_queue; }

timing() {
    mkdir -p "$work"
    c_programs process
}

bindings() {
    local step failed=0
    local -A running
    rm -rf "$work"
    mkdir "$work"
    for step in python_scenarios node_scenarios c_process; do
        $step >"$work/$step.log" 2>&1 &
        running[$step]=$!
    done
    for step in "${!running[@]}"; do
        wait "${running[$step]}" || { failed=1 && echo "FAILED: $step" >>"$work/$step.log"; }
        echo "== portable: $step"
        cat "$work/$step.log"
    done
    return $failed
}

"$@"
