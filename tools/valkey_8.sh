#!/bin/bash
# Fetches Valkey 8, which conda-forge does not have, from Debian's backports: DIRECTORY/valkey-8.0/bin/redis-server. It runs on
# Debian 12; on other systems this script only prints a message.
set -euo pipefail
if ! grep -qs ^12 /etc/debian_version; then
    echo "servers: Valkey 8 comes from Debian 12, and this is something else" >&2
    exit
fi
"$(dirname "$0")/debian_packages.sh" bookworm-backports "$1/valkey-8.0" valkey-tools
cd "$1/valkey-8.0"
mkdir -p bin
ln -s ../usr/bin/valkey-check-rdb bin/redis-server # a multi-call binary: its name selects the server
bin/redis-server --version | grep -q " v=8\."
