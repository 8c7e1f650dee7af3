#!/bin/bash
# Builds the packages of the rehearsal as the release workflow does, but only for this machine.
# It works on a copy of the working tree, because configure.py edits the manifests.
# The result is target/release-check/packages.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD
work=$root/target/release-check
triple=$(rustc -vV | sed -n 's/^host: //p')

# The copy keeps its target folder, and its files keep their times, so a second run compiles only what has changed.
mkdir -p "$work/tree"
find "$work/tree" -mindepth 1 -maxdepth 1 ! -name target -exec rm -rf {} +
rm -rf "$work"/{packages,tree/target/dist}
git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$work/tree"

make PROFILE=ci PACKAGES="$work/packages" command-archive

cd "$work/tree"
git init --quiet --initial-branch=main
git add --all
git -c user.name=Rehearsal -c user.email=rehearsal@example.invalid commit --quiet --no-gpg-sign --no-verify --message=Rehearsal
unset CARGO_TARGET_DIR MAKEFLAGS
export MAVEN_OPTS=-Dmaven.repo.local=$work/maven
set -a
. tests/release/settings.env
set +a

# The owner rewrites these instructions before the first release.
instructions='/not published yet/,/^```$/'
sed -i "$instructions c pip install quorlock" bindings-python/README.md
sed -i "$instructions c npm install quorlock" bindings-node/README.md
python3 tools/release/configure.py .
build() { make PROFILE=ci PACKAGES="$work/packages" "$@"; }
build wheel npm sources
PYO3_BUILD_EXTENSION_MODULE=1 PYO3_CONFIG_FILE=$PWD/bindings-python/pyo3.txt cargo build --locked --profile ci -p quorlock-node -p quorlock-c -p quorlock-java

# This takes the place of `make linux`, which would compile everything again with zig. test-musl and test-arm64 run its packages.
mkdir -p "target/$triple"
ln -sfn ../ci "target/$triple/ci"
cp target/dist/ci/*.whl "$work/packages/python"
bindings-c/archive.sh "$triple" target/ci "$work/packages/c"

build npm-packages java-packages checksums
echo "ok built with $(rustc --version), $(python3 --version), Node.js $(node --version) and $(javac --version)"
