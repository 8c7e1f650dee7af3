#!/bin/bash
# Runs `make test-PART` for each part, and prints its output when it ends. Continues after a failure, and ends with the times and the counts.
# Usage: [PREPARE=TARGET] tools/parts.sh STEP...
#
#   "PART..."               starts a lane, which runs its parts one at a time. A part in several lanes runs once, in the first that is free
#   --idle "PART..."        starts a lane with idle priority, for parts without deadlines
#   --background "PART..."  like --idle, but --then does not wait for it
#   --then                  waits for the lanes
#   --alone "PART..."       waits for all lanes, and then runs these parts
#
# PREPARE names a make target that must succeed before the first normal lane starts.
set -uo pipefail
cd "$(dirname "$0")/.."
logs=target/test-logs
TIMEFORMAT='%0U + %0S s'
before=${PREPARE:-}
unset PREPARE
# Background jobs do not receive Ctrl-C.
trap 'trap - TERM; kill 0' INT TERM

lane() {
    # `timeout` moves a part into its own process group, and forwards the signals that it receives.
    trap 'kill $(jobs -p) 2>/dev/null; exit 1' INT TERM
    for part in $1; do
        # The lane that creates the log runs the part.
        (set -o noclobber && : >"$logs/$part.log") 2>/dev/null || continue
        local began=$SECONDS ended=0
        # shellcheck disable=SC2086
        { time { timeout "${limit:-2400}" ${rank:-} make PROFILE=ci "test-$part" >"$logs/$part.log" 2>&1 & wait $!; }; } 2>"$logs/$part.cpu" || ended=$?
        echo "=== $part took $((SECONDS - began)) s ($(<"$logs/$part.cpu") of processor) and ended with $ended" >"$logs/$part.end"
        flock "$logs" cat <(echo "=== $part") "$logs/$part.log" "$logs/$part.end"
    done
}

start_idle_lane() {
    [ -n "$1" ] || return 1
    # It builds in a copy of target/ci, or the other lanes would wait for its cargo lock.
    [ -d target/behind ] || { mkdir target/behind && cp -a target/ci target/behind; } || exit
    # With `nice` alone, a process keeps its core for a while after a test wakes up.
    local rank='chrt --idle 0'
    $rank true 2>/dev/null || rank='nice -n 19'
    # The time limit is long, because it gets no processor while anything else needs it.
    CARGO_TARGET_DIR=$PWD/target/behind limit=7200 lane "$1" &
}

start_lane() {
    [ -z "$before" ] || make PROFILE=ci "$before" || { wait; exit 1; }
    before=
    lane "$1" &
}

parts=$(tr ' ' '\n' <<<"$*" | grep -v '^--')
mkdir -p $logs
for part in $parts; do rm -f "$logs/$part".{end,log}; done

lanes=()
while [ $# -gt 0 ]; do
    case $1 in
    --idle) shift; start_idle_lane "$1" && lanes+=($!) ;;
    --background) shift; start_idle_lane "$1" ;;
    --then) for lane in "${lanes[@]}"; do wait "$lane"; done; lanes=() ;;
    --alone) shift; wait; start_lane "$1"; wait; lanes=() ;;
    *) start_lane "$1"; lanes+=($!) ;;
    esac
    shift
done
wait

failed=0
for part in $parts; do grep -q 'ended with 0$' "$logs/$part.end" || failed=1; done
# Repeat the failures, because often only the end of a long log is read or kept.
for end in "$logs"/*.end; do
    grep -q 'ended with 0$' "$end" && continue
    log=${end%.end}.log
    { grep -E -A 12 -m 2 '^ *not ok|^---- .* ----$|^E  |FAILED' "$log"; tail -n 12 "$log"; } | cut -c -300
    # Some scenarios panic on purpose, and their backtraces come before the step that has failed.
    grep -E -m 5 '\.scenario:[0-9]+: ' "$log" | cut -c -1000
    cat "$end"
done
grep -h 'ended with 0$' "$logs"/*.end
"${PYTHON:-python3}" tools/counts.py "$logs" || failed=1
exit $failed
