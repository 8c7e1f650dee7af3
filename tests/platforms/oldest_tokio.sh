#!/bin/bash
# Runs a command in a view of the workspace whose Cargo.lock has the oldest tokio that Cargo.toml allows.
set -euo pipefail

cd "$(dirname "$0")/../.."
version=$(sed -n 's/^tokio = { version = "\([0-9]*\.[0-9]*\)".*/\1.0/p' Cargo.toml)
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
view=$PWD/target/oldest-tokio

rm -rf "$view"
mkdir -p "$view"
find "$PWD" -mindepth 1 -maxdepth 1 ! -name '.*' ! -name target ! -name Cargo.lock -exec ln -s -t "$view" {} +
cp Cargo.lock "$view"
cd "$view"
cargo update tokio --precise "$version"
"$@"
