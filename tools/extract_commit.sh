#!/bin/bash
# Extracts a commit of this repository into a folder, so that it builds with today's Rust. Usage: tools/extract_commit.sh COMMIT FOLDER
set -euo pipefail
git -C "$(dirname "$0")/.." archive "$1" | tar -x -C "$2"
# Rust 1.100 rejects this trait's visibility in 0.1.3.
module=$2/core/src/backend/database/mod.rs
[ ! -e "$module" ] || sed -i 's/^pub(super) trait DbFuture/pub(crate) trait DbFuture/' "$module"
