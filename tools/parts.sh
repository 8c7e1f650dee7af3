#!/bin/bash
# Runs `make test-PART` for each part. Each argument is a lane: lanes run concurrently, and the parts of a lane in order. Prints a part's
# output when it ends, continues after a failure, and ends with the times and the counts. Parts that write the same files must share a lane.
# A lane waits at @PART until that part has ended in another lane, whether or not it has passed.
# BEFORE names a make target that must succeed before the normal lanes start; the idle lanes already run beside it.
# Usage: [BEFORE=TARGET] tools/parts.sh LANE... [-- IDLE_LANE...]
set -uo pipefail
cd "$(dirname "$0")/.."
logs=target/test-logs
TIMEFORMAT='%0U + %0S s'
# Background jobs do not receive Ctrl-C.
trap 'trap - TERM; kill 0' INT TERM

lane() {
    local failed=0
    # `timeout` moves a part into its own process group, and forwards the signals that it receives.
    trap 'kill $(jobs -p) 2>/dev/null; exit 1' INT TERM
    for part in "$@"; do
        if [[ $part == @* ]]; then
            until [ -e "$logs/${part#@}.end" ]; do sleep 1; done
            continue
        fi
        local began=$SECONDS ended=0
        # shellcheck disable=SC2086
        { time { timeout "${limit:-1200}" ${rank:-} make PROFILE=ci "test-$part" >"$logs/$part.log" 2>&1 & wait $!; }; } 2>"$logs/$part.cpu" || ended=$?
        echo "=== $part took $((SECONDS - began)) s ($(<"$logs/$part.cpu") of processor) and ended with $ended" >"$logs/$part.end"
        flock "$logs" cat <(echo "=== $part") "$logs/$part.log" "$logs/$part.end"
        failed=$((failed | ended))
    done
    return $failed
}

# A result of an earlier run must not end a wait.
for part in $*; do rm -f "$logs/$part".{end,log}; done

# The lanes after `--` have idle priority. They build in a copy of target/ci, or the other lanes would wait for their cargo lock.
if [ ! -d target/behind ]; then
    mkdir target/behind && cp -a target/ci target/behind || exit
fi
# Their time limit is long, because they get no processor while anything else needs it.
# With `nice` alone, a process keeps its core for a while after a test wakes up.
rank_behind='chrt --idle 0'
$rank_behind true 2>/dev/null || rank_behind='nice -n 19'
lanes=() normal=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    normal+=("$1")
    shift
done
for parts in "${@:2}"; do
    # shellcheck disable=SC2086
    CARGO_TARGET_DIR=$PWD/target/behind rank=$rank_behind limit=7200 lane $parts &
    lanes+=($!)
done
failed=0
if [ -n "${BEFORE:-}" ] && ! make PROFILE=ci "$BEFORE"; then
    wait
    exit 1
fi
for parts in "${normal[@]}"; do
    # shellcheck disable=SC2086
    lane $parts &
    lanes+=($!)
done
for lane in "${lanes[@]}"; do wait "$lane" || failed=1; done
# Repeat the failures, because often only the end of a long log is read or kept.
for end in "$logs"/*.end; do
    grep -q 'ended with 0$' "$end" && continue
    log=${end%.end}.log
    { grep -E -A 12 -m 2 '^ *not ok|^---- .* ----$|^E  |FAILED' "$log"; tail -n 12 "$log"; } | cut -c -300
    cat "$end"
done
grep -h 'ended with 0$' "$logs"/*.end
"${PYTHON:-python3}" tests/counts.py "$logs" || failed=1
exit $failed
