#!/bin/bash
# Runs the conformance scenarios in all four languages, and the C tests of exit and signals, on macOS. This is `make test` there, because
# the other tests need GNU tools and Debian's packages. Needs Rust, Python, Node.js and redis-server. Keep it compatible with bash 3.2.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=${CARGO_TARGET_DIR:-$PWD/target}
built=$target/ci work=$target/macos
export QUORLOCK_TESTBED=$built/quorlock-testbed
ulimit -S -n 4096 # the default is 256
mkdir -p "$work"

echo "== Rust"
cargo test --profile ci -p quorlock-tests --test servers conformance:: -- --skip other_backends::

echo "== C"
cargo build --profile ci -p quorlock-c
for name in conformance process guest; do
    cc -std=c23 -DUNOPTIMIZED_CORE -Iinclude "bindings-c/tests/$name.c" -L"$built" -lquorlock -Wl,-rpath,"$built" -pthread -o "$work/$name"
done
"$work/conformance" tests/conformance/*.scenario
"$work/process"
# It creates a TLS client in a forked child, where reading the keychain can abort.
SSL_CERT_FILE=/etc/ssl/cert.pem "$work/guest"

echo "== Python"
"${PYTHON:-python3}" -m venv --clear "$work/venv"
# shellcheck disable=SC2046
MATURIN_PEP517_ARGS='--profile ci' "$work/venv/bin/python" -m pip install ./bindings-python \
    $(grep -hE '^(pytest|pytest-timeout|pytest-xdist|redis)==' bindings-python/requirements-*.txt)
"$work/venv/bin/python" -m pytest -q -n 2 bindings-python/tests/test_conformance.py -k 'test_conformance['

echo "== Node.js"
QUORLOCK_PROFILE=ci node bindings-node/build.js
node --test bindings-node/tests/conformance.test.js
