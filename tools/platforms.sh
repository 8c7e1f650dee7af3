#!/bin/bash
# Compiles core and bindings for macOS and Windows, as far as rustc does before it links. This machine cannot run what comes of it: what is
# for them is compiled, and not tested.
set -euo pipefail
cd "$(dirname "$0")/.."

TARGETS=(aarch64-apple-darwin x86_64-pc-windows-gnu)

missing=()
for target in "${TARGETS[@]}"; do
    [ -d "$(rustc --print target-libdir --target "$target")" ] || missing+=("$target")
done
if [ ${#missing[@]} -gt 0 ]; then
    echo "== Rust's standard library for ${missing[*]}"
    rustup --quiet target add "${missing[@]}"
fi

# Nothing is linked, so the parts of dependencies that are in C are left out, and Node's library is an empty file.
empty=$PWD/target/platforms
mkdir -p "$empty"
: >"$empty/libnode.dll"
export SDKROOT=$empty LIBNODE_PATH=$empty

echo "== core and bindings for macOS and Windows; the first time this takes some minutes"
arguments=()
for target in "${TARGETS[@]}"; do
    export "CC_${target//-/_}=true" "AR_${target//-/_}=true"
    arguments+=(--target "$target")
done
cargo clippy --quiet --profile ci "${arguments[@]}" \
    -p quorlock -p quorlock-python -p quorlock-node -p quorlock-c --no-default-features -- -D warnings
for target in "${TARGETS[@]}"; do echo "ok $target: compiled, not tested"; done
