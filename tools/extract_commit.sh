#!/bin/bash
# Extracts a commit of this repository into a folder. Usage: tools/extract_commit.sh COMMIT FOLDER
set -euo pipefail
git -C "$(dirname "$0")/.." archive "$1" | tar -x -C "$2"
