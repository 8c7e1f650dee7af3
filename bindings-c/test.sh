#!/bin/sh
# Builds libquorlock, installs it below target/ as a user would, and runs the C programs of tests/ against it through
# pkg-config. Arguments: names of steps, such as `exports faults`, or `fast`, `timing` or `slow` for a group; all of them without.
set -eu

cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-$PWD/target}
built=$target/ci
work=$target/c-test
prefix=$work/prefix
tests=bindings-c/tests

rm -rf "$work"
mkdir -p "$work/panic"
cargo build --quiet --profile ci -p quorlock-tests --bin quorlock-testbed
cargo build --quiet --profile ci -p quorlock-c
[ "$*" != timing ] || export QUORLOCK_SHARED_ONLY=1
PREFIX=$prefix bindings-c/install.sh "$built"

export QUORLOCK_TESTBED="${QUORLOCK_TESTBED:-$built/quorlock-testbed}"
export PKG_CONFIG_PATH="$prefix/lib/pkgconfig"
export LD_LIBRARY_PATH="$prefix/lib"
strict="-Wall -Wextra -Wpedantic -Werror"
flags="$(pkg-config --cflags --libs quorlock) -pthread"

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

compile() {
    # shellcheck disable=SC2086
    gcc -std=c23 -g $strict "$tests/$1.c" -o "$work/$1" $flags -lm
}

# Compiles tests/NAME.c and runs it with the arguments.
program() {
    name=$1
    shift
    compile "$name"
    timeout --verbose 900 "$work/$name" "$@"
}

# Waits until the command succeeds, for 20 seconds.
eventually() {
    for _ in $(seq 400); do
        ! "$@" >/dev/null 2>&1 || return 0
        sleep 0.05
    done
    fail "in vain: $*"
}

# One Redis server, for programs that take a URL. The testbed stops it at the end of its input.
server() {
    [ -p "$work/testbed.in" ] || mkfifo "$work/testbed.in"
    "$QUORLOCK_TESTBED" <"$work/testbed.in" >"$work/testbed.out" &
    testbed=$!
    exec 8>"$work/testbed.in"
    echo "server --unixsocket \"$work/redis.sock\"" >&8
    eventually redis-cli -s "$work/redis.sock" ping
}
end_server() {
    exec 8>&-
    wait $testbed
}
is_free() { [ "$(redis-cli -s "$work/redis.sock" exists "lock:{$1}")" = 0 ]; }

# The functions that the header declares.
declared() {
    grep -o '\bquorlock_[a-z_]*(' include/quorlock.h | tr -d '(' | sort -u
}

exports() {
    library=$prefix/lib/libquorlock.so.0
    nm -D --defined-only "$library" | awk '{ print $3 }' | sort -u >"$work/exported"
    declared >"$work/declared"
    diff "$work/declared" "$work/exported" || fail "the library exports (>) other names than the header has (<)"
    readelf -d "$library" | grep -q 'SONAME.*\[libquorlock.so.0\]' || fail "soname"
    readelf -d "$library" | grep -q NODELETE || fail "-z nodelete"
    for name in $(declared); do
        grep -q "$name(" "$tests"/null*.[ch] || fail "$name is missing in null.c"
    done
    grep -q . "$work/exported" && echo "ok exports: $(wc -l <"$work/exported") functions, all of them quorlock_"
}

# A C++ program's locks are released when it exits.
ending() {
    # shellcheck disable=SC2086
    g++ -std=c++23 -g $strict "$tests/ending.cc" -o "$work/ending" $flags
    # shellcheck disable=SC2046
    g++ -static -std=c++23 -g $strict "$tests/ending.cc" -o "$work/ending-static" \
        $(pkg-config --static --cflags --libs quorlock) 2>"$work/ending.log" || fail "$(cat "$work/ending.log")"
    server
    for how in scope exit global forgotten main_thread thread; do
        for program in ending ending ending ending-static; do
            said=$(timeout 60 "$work/$program" "unix://$work/redis.sock" "$how" 2>&1) || fail "ending $how: $said"
            [ -z "$said" ] || fail "ending $how says: $said"
            is_free job || fail "ending $how leaves its lock behind"
        done
    done
    end_server
    echo "ok ending: a lease is released when the program exits"
}

header() {
    cflags=$(pkg-config --cflags quorlock)
    for std in c90 c99 c11 c23; do
        # shellcheck disable=SC2086
        gcc -std=$std $strict -Wundef $cflags -c "$tests/header.c" -o "$work/header.o"
    done
    for std in c++98 c++11 c++23; do
        # shellcheck disable=SC2086
        g++ -x c++ -std=$std $strict -Wundef $cflags -c "$tests/header.c" -o "$work/header.o"
    done
    # shellcheck disable=SC2086
    g++ -std=c++17 $strict $cflags -fsyntax-only "$tests/after_qt.cc"
    echo "ok header: from C90 and C++98 on, and after Qt's macros"
}

# Each program or function of the manual compiles as it stands there.
readme() {
    awk -v to="$work/readme" '/^```c( fragment)?$/ { file = to (++n) ".c"; next } /^```$/ { file = "" } file { print >file }' \
        bindings-c/README.md docs/*.md
    for source in "$work"/readme*.c; do
        # shellcheck disable=SC2086
        gcc -std=c23 $strict -c "$source" -o "${source%.c}.o" $flags
    done
    echo "ok readme"
}

# Each C file of examples/c-api compiles, and each program among them runs on a new server. `scopes` runs those in C++.
api_examples() {
    for source in examples/c-api/*.c; do
        example=$work/example_$(basename "$source" .c)
        sed "s|redis://localhost|unix://$work/redis.sock|" "$source" >"$example.c"
        # shellcheck disable=SC2086
        gcc -std=c23 $strict -c "$example.c" -o "$example.o" $flags
        grep -q '^int main' "$source" || continue
        # shellcheck disable=SC2086
        gcc "$example.o" -o "$example" $flags
        server
        said=$(timeout 60 "$example" 2>&1) || fail "$source: $said"
        end_server
    done
    echo "ok api_examples"
}

behaviour() { program behaviour; }
atomic() { program atomic; }
transaction() { program transaction; }
rate_limit() { program rate_limit; }
uses() { program uses; }
scheduled() { program scheduled; }
memory() { program memory; }
faults() { program faults; }
process() { program process; }
guest() { (flags="$flags -DUNOPTIMIZED_CORE" && program guest); }
cancel() { program cancel; }
request() { program request; }
daemon() { program daemon; }
completion_queue() { program completion_queue; }
ten_thousand_calls() { (flags="$flags -DSLOW" && program completion_queue); }
forks() { program forks; }
many_forks() { (flags="$flags -DSLOW" && program forks); }
abandon() { program abandon; }
wanted() { program wanted; }
monitoring() { program monitoring; }

# Every function of the header has a non-blocking form that a test starts, or a reason why it needs none.
non_blocking() {
    exempt=$(grep -v -e '^#' -e '^$' "$tests/no_async_form.txt" | paste -sd'|')
    for name in $(declared | grep -Evx "quorlock_($exempt)"); do
        grep -Eq "COMPLETES\([A-Z]+, $name\(" "$tests/non_blocking.c" || fail "$name is in neither non_blocking.c nor no_async_form.txt"
    done
    blocking=$(grep -lE 'wait_for|block_on|blocking::' bindings-c/src/*.rs | paste -sd' ')
    [ "$blocking" = "bindings-c/src/perform.rs bindings-c/src/reentrant.rs" ] || fail "only perform.rs and reentrant.rs may block: $blocking"
    program non_blocking
}
loops() { (flags="$flags $(pkg-config --cflags --libs libuv)" && program loops); }
scopes() {
    awk -v to="$work/page" '/^```cpp$/ { file = to (++n) ".cc"; next } /^```$/ { file = "" } file { print >file }' \
        docs/*.md
    for source in examples/c-api/*.cc; do cp "$source" "$work/page_$(basename "$source")"; done
    sed -i "s|redis://localhost|unix://$work/redis.sock|" "$work"/page*.cc
    server
    for source in "$tests/scopes.cc" "$tests/handlers.cc" "$work"/page*.cc; do
        # shellcheck disable=SC2086
        g++ -std=c++23 -g $strict -Wshadow -Wconversion "$source" -o "$work/scopes" $flags
        timeout 120 "$work/scopes" "unix://$work/redis.sock"
    done
    end_server
    echo "ok scopes: quorlock.hpp"
}

# The libuv example serves more orders than it may open files, stops an order whose lease is lost, and drains on SIGTERM.
libuv_daemon() {
    make --silent -C "$work" -f "$PWD/examples/c/Makefile" VPATH="$PWD/examples/c" libuv_daemon
    server
    log=$work/libuv.log
    export REDIS_URLS="unix://$work/redis.sock"
    # shellcheck disable=SC3045
    (ulimit -n 64 && timeout 120 "$work/libuv_daemon" 1000 0 >"$log") || fail "libuv_daemon"
    [ "$(grep -c 'done$' "$log")" = 1000 ] || fail "libuv_daemon has not finished 1000 orders"

    timeout 120 "$work/libuv_daemon" 1 600000 >"$log.lost" 2>&1 &
    daemon=$!
    eventually grep 'order 0 started' "$log.lost"
    redis-cli -s "$work/redis.sock" del 'lock:{accounts/0}' >/dev/null
    ! wait $daemon && grep -q 'order stopped: .* was lost' "$log.lost" || fail "after a loss: $(cat "$log.lost")"

    timeout --foreground 120 "$work/libuv_daemon" 1000 1000 >"$log.drained" &
    daemon=$!
    eventually grep 'started' "$log.drained"
    kill $daemon
    wait $daemon || fail "libuv_daemon fails on SIGTERM"
    finished=$(grep -c 'done$' "$log.drained")
    [ "$finished" -lt 1000 ] && [ "$finished" = "$(grep -c started "$log.drained")" ] || fail "after SIGTERM: $(cat "$log.drained")"
    is_free accounts/0 || fail "libuv_daemon leaves a lock behind"
    unset REDIS_URLS
    end_server
    echo "ok libuv_daemon"
}

# The daemon example keeps a second instance out for longer than its TTL, releases on SIGTERM, and stops after a loss.
single_instance() {
    make --silent -C "$work" -f "$PWD/examples/c/Makefile" VPATH="$PWD/examples/c" single_instance
    server
    log=$work/single_instance.log
    start_instance() { REDIS_URLS="unix://$work/redis.sock" timeout 60 "$work/single_instance" 8>&-; }
    start_daemon() {
        start_instance >"$log" 2>&1 || fail "single_instance: $(cat "$log")"
        eventually grep 'running as process' "$log"
        daemon=$(grep -o '[0-9]*$' "$log")
        trap 'kill $daemon' EXIT
    }

    start_daemon
    for pause in 0 7; do
        sleep $pause
        ! start_instance >"$log.second" 2>&1 && grep -q '^busy:' "$log.second" || fail "a second instance says: $(cat "$log.second")"
    done
    kill "$daemon"
    eventually grep -x stopped "$log"
    is_free importer || fail "single_instance leaves its lock behind"

    start_daemon
    redis-cli -s "$work/redis.sock" del 'lock:{importer}' >/dev/null
    eventually grep '^lost:' "$log"
    trap - EXIT
    end_server
    echo "ok single_instance"
}

null() {
    cargo build --quiet --profile ci -p quorlock-c --features test-panic
    cp "$built/libquorlock.so" "$work/panic/libquorlock.so.0"
    cargo build --quiet --profile ci -p quorlock-c
    program null
    program null_completion
    LD_LIBRARY_PATH=$work/panic "$work/null_completion" panic 2>"$work/panics" || { cat "$work/panics" && fail "null_completion panic"; }
    LD_LIBRARY_PATH=$work/panic "$work/null" panic 2>"$work/panics" || { cat "$work/panics" && fail "null panic"; }
}

# The stack sizes in the manual are those of an optimized core. It is built in a copy, because other tests use the library in $built.
small_stacks() {
    optimized=$target/c-optimized
    [ -d "$optimized" ] || { mkdir "$optimized" && tar -cC "$target" --format=posix --exclude=incremental ci | tar -xC "$optimized"; }
    cargo build --quiet --profile ci --config profile.ci.package.quorlock.opt-level=1 --target-dir "$optimized" -p quorlock-c
    ln -sf ci/libquorlock.so "$optimized/libquorlock.so.0"
    (LD_LIBRARY_PATH=$optimized && program guest)
}
conformance() { steps scenarios scenarios_on_backends; }
# The scenarios mostly wait, so four processes share them.
scenarios() {
    compile conformance
    printf '%s\n' tests/conformance/*.scenario | xargs -n 10 -P 4 timeout --verbose 900 "$work/conformance"
}
scenarios_on_backends() {
    not_there=$(cut -d' ' -f1 tests/conformance/not_on_a_cluster.txt)
    # shellcheck disable=SC2046
    program conformance cluster $(grep -lx 'servers 1' tests/conformance/*.scenario | grep -vF "$not_there")
    running=
    for store in postgresql etcd mysql zookeeper; do
        not_there=$(awk -v store=$store '$2 == "all" || index($2, store) { print "/" $1 ".scenario" }' tests/conformance/not_on_stores.txt)
        # shellcheck disable=SC2046
        timeout 400 "$work/conformance" $store $(printf '%s\n' tests/conformance/*.scenario | grep -vF "$not_there") &
        running="$running $!"
    done
    for one in $running; do wait "$one"; done
}

# The static library, beside another one that has Rust's standard library in it, whichever comes first.
static() {
    cat >"$work/other.rs" <<'END'
#[unsafe(no_mangle)]
pub extern "C" fn other() -> bool {
    let thread = std::thread::spawn(|| std::panic::catch_unwind(|| std::panic::resume_unwind(Box::new(1))).is_err());
    thread.join().unwrap_or(false)
}
END
    rustc --edition=2024 -O -C lto=fat --crate-type=staticlib "$work/other.rs" -o "$work/libother.a"
    cat >"$work/both.c" <<'END'
_Bool other(void);
int cycle(void);
int main(void) { return other() ? cycle() : 1; }
END
    # shellcheck disable=SC2086
    gcc -std=c23 $strict -Dmain=cycle -c "$tests/cycle.c" -o "$work/cycle.o" $flags
    ours=$prefix/lib/libquorlock.a
    for both in "$ours $work/libother.a" "$work/libother.a $ours"; do
        # shellcheck disable=SC2086
        gcc -std=c23 $strict "$work/both.c" "$work/cycle.o" -o "$work/static" $both -lm -pthread
        ldd "$work/static" | grep -q quorlock && fail "the static program needs libquorlock.so"
        LD_LIBRARY_PATH='' timeout 60 "$work/static"
    done
}

# After `make clib`, `make install` needs no cargo, and supports a distribution's directories.
install() {
    make --silent clib PROFILE=ci
    mkdir -p "$work/cache/ci" "$work/bin"
    cp -p "$built/libquorlock.so" "$built/libquorlock.a" "$work/cache/ci"
    printf '#!/bin/sh\necho "cargo is called" >&2\nexit 1\n' >"$work/bin/cargo"
    chmod +x "$work/bin/cargo"
    PATH=$work/bin:$PATH CARGO_TARGET_DIR=$work/cache make --silent install PROFILE=ci PREFIX=/usr LIBDIR=/usr/lib64 DESTDIR="$work/package"
    for file in lib64/libquorlock.so lib64/libquorlock.a include/quorlock.h; do
        [ -s "$work/package/usr/$file" ] || fail "no $file"
    done
    libdir=$(PKG_CONFIG_PATH=$work/package/usr/lib64/pkgconfig pkg-config --variable=libdir quorlock)
    [ "$libdir" = /usr/lib64 ] || fail "quorlock.pc says $libdir"
    echo "ok install: without cargo, with LIBDIR and CARGO_TARGET_DIR"
}

# The archive works where somebody unpacks it, for CMake and for pkg-config, with the shared library and with the static one.
archive() (
    bindings-c/archive.sh "$(uname -m)-linux" "$built" "$work"
    mkdir "$work/unpacked" "$work/cmake"
    tar -xzf "$work"/quorlock-*.tar.gz -C "$work/unpacked"
    there=$(echo "$work"/unpacked/quorlock-*)
    cat "$there/LICENSE-MIT" "$there/LICENSE-APACHE" >/dev/null || fail "the archive lacks a licence"
    cat >"$work/cmake/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 4.4)
project(cycle C)
find_package(quorlock 0.1 REQUIRED)
add_executable(shared $PWD/$tests/cycle.c)
target_link_libraries(shared quorlock::quorlock)
add_executable(static $PWD/$tests/cycle.c)
target_link_libraries(static quorlock::quorlock_static)
END
    cd "$work/cmake"
    { cmake -S . -B . -DCMAKE_PREFIX_PATH="$there" && cmake --build .; } >log 2>&1 || fail "$(cat log)"
    # shellcheck disable=SC2046
    PKG_CONFIG_PATH=$there/lib/pkgconfig gcc "$OLDPWD/$tests/cycle.c" -o pkg-config $(pkg-config --cflags --libs quorlock) -Wl,-rpath,"$there/lib"
    unset LD_LIBRARY_PATH
    for program in shared pkg-config; do
        ldd $program | grep -q "$there/lib/libquorlock.so" || fail "$program does not use the archive's library"
    done
    ldd static | grep -q quorlock && fail "the static program needs libquorlock.so"
    for program in shared static pkg-config; do timeout 60 ./$program; done
    echo "ok archive: by CMake and by pkg-config"
)

# An example in Go, PHP or Ruby takes its lock, and leaves nothing behind.
host() {
    name=$1
    shift
    said=$(timeout 120 "$@" 2>&1) || fail "$name: $said"
    echo "$said" | grep -qx 'fencing token [0-9][0-9]*' || fail "$name says: $said"
    is_free invoice/42 || fail "$name leaves its lock behind"
    echo "ok $name"
}

# Runs the command of docs/other-languages.md and the examples that it links to, verbatim. Ruby runs only if it is installed.
hosts() {
    mkdir "$work/hosts"
    awk -v to="$work/hosts/page." '/^```[a-z]+$/ { file = to substr($0, 4); next } /^```$/ { file = "" } file { print >file }' \
        docs/other-languages.md
    cp examples/go/lock.go "$work/hosts/page.go"
    cp examples/php/lock.php "$work/hosts/page.php"
    cp examples/ruby/lock.rb "$work/hosts/page.ruby"
    (
        cd "$work/hosts"
        sed -i "s|redis://localhost|unix://$work/redis.sock|" page.*
        sh -e page.sh
        go build -o page page.go
        mkdir requests
        sed 's/^func main()/func page()/' page.go >requests/page.go
    )
    cp "$tests/requests.go" "$work/hosts/requests"
    (cd "$work/hosts/requests" && go build -o requests page.go requests.go)
    server
    host Go "$work/hosts/page"
    host "requests in Go" "$work/hosts/requests/requests" "unix://$work/redis.sock"
    host PHP php "$work/hosts/page.php"
    dead_page
    ! command -v ruby >/dev/null || host Ruby ruby "$work/hosts/page.ruby"
    end_server
}

# A PHP request that ends with a fatal error releases its lock immediately, although its process keeps running.
dead_page() {
    sed 's/^echo .*/&\nno_such_function();/' "$work/hosts/page.php" >"$work/hosts/dies.php"
    php -d ffi.enable=1 -S 127.0.0.1:0 -t "$work/hosts" >"$work/hosts/log" 2>&1 &
    web=$!
    trap 'kill $web' EXIT
    eventually grep 'http://127.0.0.1:[1-9]' "$work/hosts/log"
    url=$(grep -o -m 1 'http://127.0.0.1:[0-9]*' "$work/hosts/log")
    said=$(php -r 'echo file_get_contents($argv[1], false, stream_context_create(["http" => ["ignore_errors" => true]]));' \
        "$url/dies.php")
    echo "$said" | grep -q 'fencing token' || fail "the page says: $said"
    grep -q 'undefined function no_such_function' "$work/hosts/log" || fail "the page has not died: $(cat "$work/hosts/log")"
    is_free invoice/42 || fail "a page that has died keeps its lock"
    kill $web || fail "the page has ended its process"
    wait $web 2>/dev/null || true
    trap - EXIT
    echo "ok a page in PHP that dies"
}

# Undefined values are not checked: the compiler reads a variant's fields before its tag where that changes nothing.
leaks() {
    program cycle
    timeout 300 valgrind --quiet --leak-check=full --show-leak-kinds=definite --errors-for-leak-kinds=definite \
        --undef-value-errors=no --error-exitcode=9 "$work/cycle" || fail "valgrind"
    # A forked child never frees its parent's state, so these cases run only without valgrind.
    forking="neither_exit_nor_close_releases_an_abandoned_lock abandoning_in_a_forked_child_leaves_the_lease_held"
    for name in non_blocking abandon monitoring; do
        program $name >/dev/null
        QUORLOCK_NOT_APPLICABLE=$forking timeout 300 valgrind --quiet --leak-check=full --show-leak-kinds=definite --errors-for-leak-kinds=definite \
            --undef-value-errors=no --child-silent-after-fork=yes --error-exitcode=9 "$work/$name" >/dev/null || fail "valgrind $name"
    done
    echo "ok leaks: none by valgrind"
}

steps() { for step in "$@"; do $step; done; }

# Runs the first step beside the others. Both halves mostly wait.
beside() {
    $1 &
    first=$!
    shift
    steps "$@" &
    others=$!
    failed=0
    for half in $first $others; do wait "$half" || failed=1; done
    [ $failed = 0 ] || fail "a step above"
}

# `make test` runs `fast` and `timing`, and `make test-all` adds `slow` and `leaks`.
fast() {
    beside scenarios exports header readme api_examples atomic transaction memory request cancel guest daemon forks \
        loops scopes ending scheduled completion_queue non_blocking abandon wanted monitoring libuv_daemon single_instance
}
# These programs have upper bounds on real time (SLACK_MS).
timing() { beside behaviour uses rate_limit; beside faults process; }
slow() { beside scenarios_on_backends null static install archive hosts; ten_thousand_calls; many_forks; small_stacks; }

[ $# -gt 0 ] || set -- fast timing slow leaks
steps "$@"
echo "bindings-c: all steps passed"
