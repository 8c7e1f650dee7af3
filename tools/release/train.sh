#!/bin/bash
# Records the profile from which `make linux-pgo` optimizes this machine's packages. It builds the last commit with counters, and runs the
# benchmark of the features on that. Usage: tools/release/train.sh PROFILE_FILE
set -euo pipefail
profile_file=$(realpath --canonicalize-missing "$1")
work=$(dirname "$profile_file")
triple=$(rustc --print host-tuple)

rustup --quiet component add llvm-tools
mkdir -p "$work/tree"
"$(dirname "$0")/../extract_commit.sh" HEAD "$work/tree"
cd "$work/tree"

# A profile names functions by hashes that depend on whether a build names its target, as `make linux` does.
env -u CARGO_TARGET_DIR -u MAKEFLAGS PROFILE=release CARGO_BUILD_TARGET="$triple" RUSTFLAGS="-Cprofile-generate=$work/counts" \
    bench/run.sh --prepare ours-py ours-node features-py features-node

# The sizes and the numbers of callers differ from those that the manual reports.
rm -rf "$work/counts"
python3 -B bench/features.py --languages python,asyncio,node --callers 1,12,100 --rounds 2 --no-latency --out "$work/training.md" \
    --sizes multi-lock=3,40 semaphore=7 full-semaphore=1,6 read-lock=7 rate-limit-users=300 strict-limit=40 strict-limit-users=300 \
    run-once=200 run-once-cached=200,4000 transaction=3 script=3,20 >/dev/null

"$(rustc --print sysroot)/lib/rustlib/$triple/bin/llvm-profdata" merge --output "$profile_file" "$work"/counts/*.profraw
