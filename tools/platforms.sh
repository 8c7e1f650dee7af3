#!/bin/bash
# Runs clippy on the core, the bindings and the command for macOS. Nothing is linked or run. `make test-windows` does the same for Windows.
set -euo pipefail
cd "$(dirname "$0")/.."

target=aarch64-apple-darwin
[ -d "$(rustc --print target-libdir --target $target)" ] || rustup --quiet target add $target

# Nothing is linked, so the C and C++ code of dependencies is skipped, and the SDK is an empty folder.
export SDKROOT=$PWD/target/platforms "CC_${target//-/_}=true" "CXX_${target//-/_}=true" "AR_${target//-/_}=true"
mkdir -p "$SDKROOT"

echo "== core and bindings for macOS; the first time this takes some minutes"
cargo clippy --quiet --profile ci --target $target \
    -p quorlock -p quorlock-cli -p quorlock-python -p quorlock-node -p quorlock-c -p quorlock-java -p quorlock-tests --no-default-features -- -D warnings
echo "ok $target: compiled, not tested"
