#!/bin/bash
# Builds two versions with optimization, and compares their speed: see "Comparing two versions" in README.md.
# Usage: bench/release.sh [--rounds N] [--peers NAMES]
# BASE is a commit, by default the last release. CANDIDATE is a commit, by default the working tree.
set -euo pipefail
cd "$(dirname "$0")/.."
python=${PYTHON:-python3}
needs=(ours-rust ours-c ours-py ours-node ours-java)
export PROFILE=release

# Builds a commit once, in a folder of its own, and sets `cache` to its workers.
build_commit() {
  local commit tree
  commit=$(git rev-parse --quiet --verify --short=8 "$1^{commit}") || { echo "this clone has no commit \"$1\": try git fetch --unshallow" >&2; exit 1; }
  tree=$PWD/target/bench-release/$commit
  cache=$tree/target/bench-cache
  [ -e "$tree/.built" ] && return
  mkdir -p "$tree"
  tools/extract_commit.sh "$commit" "$tree"
  env -u CARGO_TARGET_DIR BENCH_CACHE="$cache" "$tree/bench/run.sh" --prepare "${needs[@]}"
  touch "$tree/.built"
}

base=${BASE:-$(cd tests/compatibility && "$python" -B -c 'from releases import LAST_RELEASE; print(LAST_RELEASE)')}
build_commit "$base"
before=$cache
if [ -n "${CANDIDATE:-}" ]; then
  build_commit "$CANDIDATE"
else
  cache=$PWD/target/bench-cache
  BENCH_CACHE=$cache bench/run.sh --prepare "${needs[@]}"
fi
echo "== ${CANDIDATE:-the working tree} against $base"
exec "$python" -B bench/release.py --cache "$cache" --before "$before" "$@"
