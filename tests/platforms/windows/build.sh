#!/bin/bash
# Cross-compiles the packages and test programs for Windows, and installs them under Wine as a user would. The result is target/windows.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. tests/platforms/windows/wine.sh
triple=x86_64-pc-windows-gnu
built=$(realpath -m "${CARGO_TARGET_DIR:-target}/$triple/ci")
cc=x86_64-w64-mingw32-gcc

[ -d "$(rustc --print target-libdir --target $triple)" ] || rustup --quiet target add $triple
rm -rf "$work"/{bin,packages,project,site}
mkdir -p "$work"/{bin,link,packages,project}
# These are conda-forge's newest builds for Windows.
tools/conda.sh --platform win-64 "$work/conda" 'python 3.14.* *_cp314' 'nodejs ==22.22.2' pip
# Wine 8 aborts in this module's query for the Windows version. Without the module, Python's `platform` asks in another way.
rm -f "$work/conda/DLLs/_wmi.pyd"

echo "== the libraries, the command and the test programs for Windows"
# napi's build script insists on linking to libnode.dll, although the addon looks up Node's functions at run time.
[ -e "$work/link/libnode.dll" ] || $cc -shared -x c /dev/null -o "$work/link/libnode.dll"
export LIBNODE_PATH=$work/link PYO3_CONFIG_FILE=$PWD/$here/pyo3.txt
# Running clippy as the compiler saves checking all dependencies a second time.
export RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings
options=(--profile ci --target "$triple")
scenarios=$(cargo build "${options[@]}" -p quorlock-c -p quorlock-cli -p quorlock-node -p quorlock-java -p quorlock-windows-tests \
    --lib --bins --test scenarios --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*scenarios-[^"]*\)".*/\1/p')
target/tools/bin/maturin build --quiet "${options[@]}" --features pyo3/abi3-py314 --manifest-path bindings-python/Cargo.toml --out "$work/packages"
# Without their symbols, the files load faster under Wine.
for file in quorlock.dll quorlock.exe testbed-relay.exe windows-holder.exe; do x86_64-w64-mingw32-strip "$built/$file" -o "$work/bin/$file"; done
x86_64-w64-mingw32-strip "$scenarios" -o "$work/bin/scenarios.exe"

# Debian's MinGW is GCC 12, which knows C23 only by this name.
c_flags=(-std=c2x -Wall -Wextra -Werror -Iinclude -static)
$cc "${c_flags[@]}" -D__USE_MINGW_ANSI_STDIO bindings-c/tests/conformance.c "$built/libquorlock.dll.a" -pthread -o "$work/bin/conformance.exe"
$cc "${c_flags[@]}" -D__USE_MINGW_ANSI_STDIO bindings-c/tests/completion_queue.c "$built/libquorlock.dll.a" -pthread -lws2_32 \
    -o "$work/bin/completion_queue.exe"
$cc "${c_flags[@]}" $here/holder.c "$built/libquorlock.dll.a" -o "$work/bin/c-holder.exe"

# The published addon is built with MSVC. This one takes its place.
stage=$work/packages/stage
mkdir -p "$stage/x86_64-pc-windows-msvc/release"
x86_64-w64-mingw32-strip "$built/quorlock_node.dll" -o "$stage/x86_64-pc-windows-msvc/release/quorlock_node.dll"
git ls-files bindings-node | xargs cp --parents -t "$stage"
cp LICENSE-* "$stage/bindings-node"
(cd "$stage" && npm pack --silent --ignore-scripts ./bindings-node >/dev/null)
CARGO_TARGET_DIR=$stage node bindings-node/platforms.js "$stage"/*.tgz "$work/packages/npm" 2>&1 | sed '/^no quorlock-/d'
rm -r "$stage"

echo "== install the wheel and the npm package under Wine"
if [ ! -e "$WINEPREFIX/.made" ]; then
    wineboot --init 2>/dev/null
    # Node refuses to start on Wine's default, Windows 7.
    wine winecfg -v win10
    $cc -shared $here/bcryptprimitives.c -o "$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll"
    touch "$WINEPREFIX/.made"
fi
start_wine
# shellcheck disable=SC2046
target/tools/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --target "$work/site" --platform win_amd64 \
    --python-version 3.14 --only-binary :all: colorama==0.4.6 $(grep -E '^(pytest|pytest-timeout|redis)==' bindings-python/requirements-test.txt)
windows "$work/conda/python.exe" -m pip install --quiet --disable-pip-version-check --no-warn-script-location --no-index --force-reinstall \
    --ignore-requires-python "Z:$(echo "$work"/packages/*.whl)"
echo '{}' >"$work/project/package.json"
(cd "$work/project" && windows_node ../conda/node_modules/npm/bin/npm-cli.js install --offline --no-audit --no-fund \
    --no-update-notifier --loglevel=error ../packages/npm/*.tgz)
echo "ok built and installed for $triple"
