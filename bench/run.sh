#!/bin/bash
# Prepares what the selected peers need (their packages at the versions pinned here; quorlock's own, built by the Makefile and
# installed as a user would) and runs the benchmark.
# Usage: bench/run.sh [bench.py options], e.g. --tests uncontended,quorum-faults --peers 'quorlock-*,redlock5'
# Or, to run nothing: bench/run.sh --prepare NEED..., with the `needs` of peers.json or of features.py --needs
# PROFILE (release) is the cargo profile of the Rust code; BENCH_CACHE (target/bench-cache) keeps what was prepared.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(dirname "$here")
export BENCH_CACHE=${BENCH_CACHE:-$root/target/bench-cache}
mkdir -p "$BENCH_CACHE/bin" "$BENCH_CACHE/env"
cache=$(cd "$BENCH_CACHE" && pwd)
profile=${PROFILE:-release}
dist=$root/target/dist/$profile
python=${PYTHON:-python3}

if [ "${1:-}" = --prepare ]; then needs=${*:2}; else needs=$("$python" "$here/bench.py" --needs "$@"); fi
venv() { # name, packages...: a virtual environment with exactly these
  local dir=$cache/env/$1; shift
  [ -e "$dir/.have" ] && [ "$(cat "$dir/.have")" = "$*" ] && return
  "$root/tools/venv.sh" "$dir" "$@" && echo "$*" > "$dir/.have"
}

node_project() { # name, packages...
  local dir=$cache/env/$1; shift
  [ -e "$dir/.have" ] && [ "$(cat "$dir/.have")" = "$*" ] && return
  rm -rf "$dir" && mkdir -p "$dir" && echo '{"private":true}' > "$dir/package.json"
  (cd "$dir" && npm install --silent --no-audit --no-fund --save-exact "$@")
  echo "$*" > "$dir/.have"
}

rust_worker() { # project, binary, cargo options...: in the workspace's target folder, whose dependencies it shares
  local project=$1 binary=$2 target=${CARGO_TARGET_DIR:-$root/target}; shift 2
  CARGO_TARGET_DIR=$target cargo build -q --profile "$profile" --manifest-path "$here/workers/$project/Cargo.toml" "$@"
  install "$target/$profile/$binary" "$cache/bin/"
}

packages() { make -C "$root" --no-print-directory PROFILE="$profile" "$@"; }

java_libraries() { # name, Maven options...: copied into its lib folder, beside any jars of quorlock
  local dir=$cache/env/$1 pom=$here/workers/java/pom.xml; shift
  mkdir -p "$dir/lib"
  cmp -s "$pom" "$dir/.have" && return
  find "$dir/lib" -name '*.jar' ! -name 'quorlock*' -delete
  mvn --batch-mode --quiet -f "$pom" "$@" dependency:copy-dependencies -DoutputDirectory="$dir/lib"
  cp "$pom" "$dir/.have"
}

java_classes() { # name, class path, sources...
  rm -rf "$cache/env/$1/classes"
  javac --release 25 -Xlint:all -Werror -cp "$2" -d "$cache/env/$1/classes" "${@:3}"
}

java_worker() { # name, main class, Maven options...
  java_libraries "$1" "${@:3}"
  java_classes "$1" "$cache/env/$1/lib/*" "$here"/workers/java/driver/*.java "$here/workers/java/$2.java"
}

c_worker() { # binary, source: linked with the library that ours-c has installed
  # shellcheck disable=SC2046
  cc -std=c23 -O2 -Wall -Wextra -Werror -o "$cache/bin/$1" "$here/workers/$2" -pthread \
    $(PKG_CONFIG_PATH=$cache/ours-c/lib/pkgconfig pkg-config --cflags --libs quorlock) -Wl,-rpath,"$cache/ours-c/lib"
}

prepare() {
  case $1 in
    peers-py) venv "$1" redis==8.1.0 hiredis==3.5.0 python-redis-lock==4.0.1 pottery==3.0.1 ;;
    peers-py-plain) venv "$1" redis==8.1.0 ;;
    # aioredlock imports distutils, which Python 3.12 dropped: there it counts as a worker that does not start
    peers-py-aioredlock) venv "$1" aioredlock==0.7.3 aioredis==1.3.1 hiredis==3.5.0 || true ;;
    peers-node) node_project "$1" ioredis@5.11.1 redlock4@npm:redlock@4.2.0 redlock5@npm:redlock@5.0.0-beta.2 redis-semaphore@5.8.0 \
      @sesamecare-oss/redlock@1.4.0 redlock-universal@0.8.5 ;;
    peers-rust) rust_worker peers-rust bench-peers --locked ;;
    # If Go is too old for these peers, they count as workers that do not start.
    peers-go) (cd "$here/workers/peers-go" && go build -o "$cache/bin/bench-peers-go") || cp /bin/false "$cache/bin/bench-peers-go" ;;
    peers-java)
      packages setup-java
      java_worker "$1" Peers -Ppeers ;;
    allocations) cc -std=c23 -O2 -Wall -Wextra -Werror -shared -fPIC -o "$cache/bin/allocations.so" "$here/workers/allocations.c" ;;
    ours-rust) rust_worker ours-rust bench-ours ;;
    ours-py)
      packages wheel
      "$root/tools/venv.sh" "$cache/env/$1" --no-index "$dist"/quorlock-*.whl ;;
    ours-node)
      packages npm
      rm -rf "$cache/env/$1"
      node_project "$1" "$dist"/quorlock-*.tgz ;;
    ours-java)
      packages jar
      install -D -m 644 "$dist"/quorlock-[0-9]*[0-9].jar "$cache/env/$1/lib/quorlock.jar"
      java_worker "$1" Ours ;;
    sale)
      packages jar
      rm -f "$cache/env/$1"/lib/quorlock*
      install -D -m 644 -t "$cache/env/$1/lib" "$dist"/quorlock-*[0-9].jar
      java_worker "$1" Sale -Ppeers,sale ;;
    ours-cli) packages cli DIST="$cache/bin" ;;
    ours-c)
      packages install PREFIX="$cache/ours-c" DESTDIR=
      c_worker bench-ours-c ours.c ;;
    # These steps leave quorlock's packages as they are, so they can be added to the cache of another commit.
    features-py) venv "$1" redis==8.2.1 hiredis==3.5.0 limits==5.8.0 ;;
    # Only the beta of redlock 5 has `using`.
    features-node) node_project "$1" ioredis@6.2.0 rate-limiter-flexible@11.10.0 redis-semaphore@6.0.0 redlock@5.0.0-beta.2 ;;
    features-java)
      java_libraries "$1" -Ppeers,features
      java_classes "$1" "$cache/env/$1/lib/*:$cache/env/ours-java/lib/quorlock.jar" "$here"/workers/features/*.java ;;
    features-c) c_worker bench-features-c features/ours.c ;;
  esac
}

# optional flock file, so that a shared machine's compiles do not disturb its timings
if [ -n "${BENCH_LOCK:-}" ]; then exec 9>>"$BENCH_LOCK"; flock 9; fi
for need in $needs; do prepare "$need"; done
exec 9>&-
if [ "${1:-}" = --prepare ]; then exit; fi

exec "$python" "$here/bench.py" --cache "$cache" "$@"
