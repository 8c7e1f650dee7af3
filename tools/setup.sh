#!/bin/sh
# Installs the Debian packages that the demo, the tests and the benchmark need and this machine lacks.
set -eu

missing=
need() { # package, and how to see that it is there
    package=$1
    shift
    "$@" >/dev/null 2>&1 || missing="$missing $package"
}
need redis-server redis-server --version
need redis-tools redis-cli --version
need pkg-config pkg-config --version
need python3-venv python3 -c 'import ensurepip, venv'
need g++ g++ --version
need make make --version
need cmake cmake --version
need valgrind valgrind --version
need binutils-aarch64-linux-gnu aarch64-linux-gnu-ld.bfd --version # for `make dist-all`
need openssl openssl version
need doxygen doxygen --version
need golang-go go version
need php-cli php --version
need libsqlite3-dev pkg-config --exists sqlite3
need libuv1-dev pkg-config --exists libuv
need postgresql sh -c 'ls /usr/lib/postgresql/*/bin/initdb || command -v initdb'
need libc-ares2 sh -c '/sbin/ldconfig -p | grep libcares' # these two for PgBouncer
need libevent-2.1-7 sh -c '/sbin/ldconfig -p | grep libevent-2.1'
need mariadb-server-core sh -c 'PATH=$PATH:/usr/sbin command -v mariadbd' # not mariadb-server: that runs one
need mariadb-client-core mariadb --version

for tool in cargo python3 node npm gcc; do
    command -v "$tool" >/dev/null || { echo "setup: $tool is needed; see README.md" >&2; exit 1; }
done
[ -z "$missing" ] && exit 0

echo "== setup: apt-get install$missing"
sudo=
[ "$(id -u)" = 0 ] || sudo=sudo
export DEBIAN_FRONTEND=noninteractive
$sudo apt-get update -qq
# shellcheck disable=SC2086
$sudo apt-get install -y -qq --no-install-recommends $missing >/dev/null
