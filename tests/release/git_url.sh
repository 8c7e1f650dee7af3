#!/bin/bash
# Installs each package from a git URL into a new project, and acquires a lock there. The repository is a snapshot of the working tree.
set -euo pipefail
cd "$(dirname "$0")/../.."
built=${CARGO_TARGET_DIR:-target}/ci
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Reuse the compiled dependencies in a copy, or cargo would mistake these builds for the workspace's own.
export CARGO_TARGET_DIR=$work/target
mkdir -p "$CARGO_TARGET_DIR/ci"
tar -cC "$built" --format=posix --exclude='quorlock*' build | tar -xC "$CARGO_TARGET_DIR/ci"
export TMPDIR=$work npm_config_cache=$work/npm

repository=$work/quorlock.git
url=file://$repository
git init --quiet --bare --initial-branch=main "$repository"
here() { git --git-dir="$repository" --work-tree=. -c user.name=test -c user.email=test@localhost "$@"; }
here add --all
here commit --quiet --no-gpg-sign --message='What is here'

coproc bed { exec "$built/quorlock-testbed"; }
echo 'servers 1' >&"${bed[1]}"
read -r _ server <&"${bed[0]}"

passes() { # name, command: which says that it has the lock
    [ "$("${@:2}")" = held ] || { echo "FAILED $1"; exit 1; }
    echo "ok $1 from a git URL ($SECONDS s)"
    SECONDS=0
}

mkdir "$work/node"
echo '{ "private": true }' >"$work/node/package.json"
cat >"$work/node/first.mjs" <<END
import { Client } from 'quorlock'
import 'quorlock/sql'
await new Client('$server').withLock('first', () => console.log('held'))
END
# npm 12 is the strictest about git dependencies and their scripts.
echo allow-git=root >"$work/node/.npmrc"
npm12=(env "PATH=$PWD/tests/release/node_modules/.bin:$PATH" npm)
(cd "$work/node" && QUORLOCK_PROFILE=ci "${npm12[@]}" install --loglevel=error --no-audit --no-fund "git+$url")
passes 'npm install' node "$work/node/first.mjs"

python3 -m venv "$work/python"
MATURIN_PEP517_ARGS='--profile ci' "$work/python/bin/python" -m pip install --quiet --disable-pip-version-check \
    "quorlock @ git+file://localhost$repository#subdirectory=bindings-python" # older pips want a host
passes 'pip install' "$work/python/bin/python" -c "
import quorlock
with quorlock.Client('$server').lock('first'):
    print('held')"

# Use the workspace's versions, features and profile, so that the dependencies are not compiled again.
cargo init --quiet --vcs none --name first "$work/rust"
sed -n '/^\[profile/,$p' Cargo.toml >>"$work/rust/Cargo.toml"
cp Cargo.lock "$work/rust"
cat >"$work/rust/src/main.rs" <<END
fn main() -> quorlock::Result<()> {
    let _lease = quorlock::blocking::Client::new("$server")?.lock("first").acquire()?;
    println!("held");
    Ok(())
}
END
cd "$work/rust"
cargo add --quiet --git "$url" quorlock --no-default-features --features tls-ring
cargo add --quiet --git "$url" workspace-hack
passes 'cargo add' cargo run --quiet --profile ci
