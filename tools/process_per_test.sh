#!/bin/bash
# A runner for `cargo test` that gives each test its own process, and runs PROCESSES of them at a time. It prints a test's output if it fails.
# Usage: tools/process_per_test.sh PROCESSES PROGRAM [FILTER...]
set -euo pipefail

run_test() {
    local program=$1 name=$2 output
    # Without --include-ignored, an ignored test would count as passed.
    if output=$("$program" --exact "$name" --include-ignored 2>&1); then
        echo "ok $name"
    else
        printf '%s\n%s FAILED\n' "$output" "$name"
        return 1
    fi
}
export -f run_test

processes=$1 program=$2
shift 2
"$program" --list "$@" | sed -n 's/: test$//p' | xargs -r -n 1 -P "$processes" bash -c 'run_test "$@"' bash "$program"
