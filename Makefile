# quorlock: `make demo` shows it, `make test` checks a change, `make test-all` checks everything. Each installs what it needs.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

# What users get, or (ci) quick to build and with checks on.
PROFILE ?= release
PREFIX ?= /usr/local
LIBDIR ?= $(PREFIX)/lib
TARGET := target
DIST = $(TARGET)/dist/$(PROFILE)
TOOLS := $(TARGET)/tools
LOGS := $(TARGET)/test-logs
BUILT = $(or $(CARGO_TARGET_DIR),$(TARGET))/$(PROFILE)
PYTHON ?= python3

# Our packages have TLS by ring. What a Rust program gets by default takes a minute more to compile.
RING := --no-default-features

# The same for every cargo call, so that maturin's builds and ours share what they compile. Without the file maturin writes its own.
export PYO3_BUILD_EXTENSION_MODULE := 1
export PYO3_CONFIG_FILE := $(abspath bindings-python/pyo3.txt)
export CARGO_TERM_PROGRESS_WHEN := never

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# --- set-up ---------------------------------------------------------------------------------------------------------

SETUP := @tools/setup.sh build

.PHONY: setup
setup: ## install the Debian packages for all targets (otherwise each target installs its own)
	$(SETUP) redis sqlite tls databases curator cxx libuv cmake go php valgrind doxygen arm qemu musl debian

# As a prerequisite, setup-GROUP installs one group of tools/setup.sh. It must come before the prerequisites that use it.
setup-%:
	$(SETUP) $*

# The maturin that pyproject.toml names.
$(TOOLS)/.made: bindings-python/pyproject.toml
	@echo "== maturin into $(TOOLS)"
	rm -rf $(TOOLS)
	$(PYTHON) -m venv $(TOOLS)
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check $$(grep -o 'maturin==[0-9.]*' $<)
	touch $@

$(TOOLS)/.twine: $(TOOLS)/.made
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check twine==7.0.0
	touch $@

bindings-node/node_modules/.made: bindings-node/package-lock.json
	@echo "== node tools into bindings-node/node_modules"
	cd bindings-node && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
	touch $@

# Compiling SQLite takes a minute, and only sql.test.js needs it.
bindings-node/node_modules/.compiled: bindings-node/node_modules/.made
	cd bindings-node && CFLAGS=-O0 CXXFLAGS=-O0 npm rebuild --loglevel=error
	touch $@

$(TARGET)/site-tools/.made: site/requirements.txt site/package-lock.json
	@echo "== documentation tools into $(@D) and site/node_modules"
	tools/venv.sh $(@D) --no-compile -r $<
	cd site && npm ci --no-audit --no-fund --loglevel=error
	touch $@

# --- packages -------------------------------------------------------------------------------------------------------

.PHONY: build
build: ## build everything (PROFILE=release or ci)
	cargo build --profile $(PROFILE) --workspace $(RING)

# A package is made anew only if something of it has changed: parts of `make test` that run side by side use the same one.
CORE := Cargo.toml Cargo.lock $(shell find core cli workspace-hack -type f)

.PHONY: wheel
wheel: $(DIST)/.wheel ## build the Python wheel into target/dist/PROFILE
$(DIST)/.wheel: $(TOOLS)/.made $(CORE) $(shell git ls-files bindings-python ':!bindings-python/tests')
	@echo "== wheel ($(PROFILE))"
	@mkdir -p $(DIST)
	rm -f $(DIST)/*.whl
	$(TOOLS)/bin/maturin build --quiet --profile $(PROFILE) --manifest-path bindings-python/Cargo.toml --out $(DIST)
	@touch $@

# Free-threaded Python has no stable ABI, so it needs its own wheel. Only pyo3 and the binding are compiled again for it.
FREE_THREADED_BUILD := env PYO3_CONFIG_FILE=$(abspath bindings-python/pyo3-free-threaded.txt) $(TOOLS)/bin/maturin build -i python3.14t

.PHONY: wheel-free-threaded
wheel-free-threaded: $(DIST)/free-threaded/.wheel ## build the wheel for Python 3.14t into target/dist/PROFILE/free-threaded
$(DIST)/free-threaded/.wheel: $(TOOLS)/.made $(CORE) $(shell git ls-files bindings-python ':!bindings-python/tests')
	@echo "== free-threaded wheel ($(PROFILE))"
	rm -rf $(@D)
	$(FREE_THREADED_BUILD) --quiet --profile $(PROFILE) --manifest-path bindings-python/Cargo.toml --out $(@D)
	@touch $@

.PHONY: npm
npm: $(DIST)/.npm ## build the npm tarball into target/dist/PROFILE
$(DIST)/.npm: $(CORE) $(shell git ls-files bindings-node ':!bindings-node/tests')
	@echo "== npm package ($(PROFILE))"
	@mkdir -p $(DIST)
	rm -f $(DIST)/*.tgz
	cd bindings-node && export QUORLOCK_PROFILE=$(PROFILE) && node build.js && npm pack --silent --pack-destination $(abspath $(DIST))
	@touch $@

.PHONY: clib
clib: ## build the C library into target/PROFILE
	@echo "== C library ($(PROFILE))"
	cargo build --profile $(PROFILE) -p quorlock-c
	@touch $(BUILT)/libquorlock.so # also if cargo had nothing to do

.PHONY: cli
cli: ## build the `quorlock` command as a static binary into target/dist/PROFILE
	cargo rustc --profile $(PROFILE) -p quorlock-cli --bin quorlock -- -C target-feature=+crt-static
	install -D $(BUILT)/quorlock $(DIST)/quorlock

# After `make clib` nothing is built, since root mostly has no cargo.
$(BUILT)/libquorlock.so: $(CORE) $(shell find bindings-c/src bindings-c/build.rs bindings-c/Cargo.toml -type f)
	@$(MAKE) clib

.PHONY: install
install: $(BUILT)/libquorlock.so ## install the C library with its pkg-config and CMake files (PREFIX, LIBDIR, DESTDIR)
	PREFIX="$(PREFIX)" LIBDIR="$(LIBDIR)" DESTDIR="$(DESTDIR)" bindings-c/install.sh $(BUILT)

# --- packages to publish --------------------------------------------------------------------------------------------

PACKAGES := $(TARGET)/packages
TRIPLE ?= $(shell rustc -vV | sed -n 's/^host: //p')
LINUX := x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu x86_64-unknown-linux-musl aarch64-unknown-linux-musl
GNU = $(findstring gnu,$(TRIPLE))
# Set it to nothing, and `make linux` leaves out the wheel for Python 3.14t.
FREE_THREADED ?= 1

# zig links for every Linux, and has their C libraries. This is the cargo-zigbuild that maturin has inside.
$(TOOLS)/.zig: $(TOOLS)/.made
	@echo "== zig into $(TOOLS)"
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check cargo-zigbuild==0.24.0 ziglang==0.17.1
	touch $@

# Both calls name the same linker, so that the second one compiles nothing again. The oldest glibc that Rust supports is 2.17, and
# pip calls it manylinux2014.
.PHONY: linux
linux: $(TOOLS)/.zig ## cross-compile the wheel, C archive and Node.js addon: make linux TRIPLE=aarch64-unknown-linux-musl
	@echo "== $(TRIPLE)"
	@! command -v rustup >/dev/null || rustup --quiet target add $(TRIPLE)
	export PATH=$(abspath $(TOOLS))/bin:$$PATH && \
	maturin build --quiet --profile $(PROFILE) $(CARGO_FLAGS) --zig --target $(TRIPLE) --compatibility $(if $(GNU),manylinux2014,musllinux_1_2) \
	  --manifest-path bindings-python/Cargo.toml --out $(PACKAGES)/python && \
	env CARGO_BIN_EXE_cargo-zigbuild=$(abspath $(TOOLS))/bin/maturin cargo-zigbuild zigbuild --quiet --profile $(PROFILE) $(CARGO_FLAGS) \
	  --target $(TRIPLE)$(if $(GNU),.2.17) -p quorlock-node -p quorlock-c
	bindings-c/archive.sh $(TRIPLE) $(or $(CARGO_TARGET_DIR),$(TARGET))/$(TRIPLE)/$(PROFILE) $(PACKAGES)/c
	$(if $(FREE_THREADED),PATH=$(abspath $(TOOLS))/bin:$$PATH $(FREE_THREADED_BUILD) --quiet --profile $(PROFILE) $(CARGO_FLAGS) \
	  --zig --target $(TRIPLE) --compatibility $(if $(GNU),manylinux2014,musllinux_1_2) \
	  --manifest-path bindings-python/Cargo.toml --out $(PACKAGES)/python)

.PHONY: sources
sources: $(TOOLS)/.made ## build the source packages: sdist and crate
	$(TOOLS)/bin/maturin sdist --manifest-path bindings-python/Cargo.toml --out $(PACKAGES)/python
	cargo package --quiet --allow-dirty --no-verify -p quorlock
	install -D -m 644 -t $(PACKAGES)/rust $(or $(CARGO_TARGET_DIR),$(TARGET))/package/quorlock-*.crate

# Of every platform that `make linux` has built, or that was built elsewhere.
.PHONY: npm-packages
npm-packages:
	cp LICENSE-MIT LICENSE-APACHE bindings-node
	@mkdir -p $(PACKAGES)
	cd bindings-node && npm pack --silent --ignore-scripts --pack-destination $(abspath $(PACKAGES))
	QUORLOCK_PROFILE=$(PROFILE) node bindings-node/platforms.js $(PACKAGES)/quorlock-*.tgz $(PACKAGES)/npm
	rm $(PACKAGES)/quorlock-*.tgz

.PHONY: dist
dist: setup-build wheel npm clib cli ## build all packages for this machine into target/dist/PROFILE
	bindings-c/archive.sh $(TRIPLE) $(BUILT) $(DIST)
	@cd $(DIST) && du -h --apparent-size *

.PHONY: dist-all
dist-all: setup-arm ## build the release packages for every Linux target into target/packages
	for triple in $(LINUX); do $(MAKE) linux TRIPLE=$$triple; done
	$(MAKE) sources npm-packages
	@cd $(PACKAGES) && du -h --apparent-size */*

.PHONY: header
header: ## regenerate include/quorlock.h
	QUORLOCK_BLESS=1 cargo test --quiet --profile ci -p quorlock-c --test header

# --- demo and tests -------------------------------------------------------------------------------------------------

# For a first look the packages are built quickly, and not as users get them, unless PROFILE says so.
QUICK = $(if $(filter file,$(origin PROFILE)),ci,$(PROFILE))

.PHONY: demo
demo: ## show four languages sharing one lock while servers crash; writes target/demo/timeline.svg
	@$(MAKE) demo-run PROFILE=$(QUICK)

.PHONY: demo-run
demo-run: demo-build wheel npm
	$(MAKE) install PREFIX=$(abspath $(TARGET)/demo/prefix) LIBDIR= DESTDIR= PROFILE=$(PROFILE)
	DIST=$(DIST) PREFIX=$(TARGET)/demo/prefix PROFILE=$(PROFILE) demo/run.sh

# All at once, so that both cores have work to the end.
.PHONY: demo-build
demo-build:
	$(SETUP) redis sqlite
	@echo "== the library for four languages; on two cores this takes some minutes the first time"
	cargo build --profile $(PROFILE) -p quorlock-python -p quorlock-node -p quorlock-c -p quorlock-demo

.PHONY: demo-fencing
demo-fencing: setup-redis wheel ## count the updates lost to paused holders, with and without fencing tokens (SECONDS=60)
	DIST=$(DIST) demo/fencing.sh $(SECONDS)

# tools/parts.sh runs the lanes concurrently, and the parts of a lane in order. The BEHIND lanes have idle priority, for parts without
# deadlines. c, examples, demo, faults and bench must share a lane, because they replace or install the C library in target/ci.
# free-threaded belongs there too, because it replaces the Python module that the demo builds.
LANES := "rust-fast outside-fast" "c-fast node-fast python-fast"
BEHIND := lint
SLOW_LANES := "python-slow node-slow outside-slow rust-slow model runtimes" "faults c-slow demo examples bench free-threaded"
SLOW_BEHIND := "sim mutants" "platforms docs git-url packages workflows windows-build"
# These run afterwards, one at a time: dozens of servers, an emulator, Wine or an unoptimized core would break the tests' time bounds on a busy machine.
SLOW_LAST := "operations musl arm64 portable windows-run"

.PHONY: test
test: ## run the tests required for every change (at most 15 minutes) and print the counts
	@rm -rf $(LOGS) && mkdir -p $(LOGS)
	@$(MAKE) test-build PROFILE=ci
	@BEFORE=test-install tools/parts.sh $(LANES) -- $(BEHIND)

.PHONY: test-all
test-all: ## run `make test`, then the slow and rarely affected tests, and print the total counts
	@failed=0; $(MAKE) test || failed=1; echo "== make test took $$SECONDS s"; \
	$(MAKE) test-slow || failed=1; exit $$failed

# What `make test-all` adds. The counts include the logs of the last `make test`.
.PHONY: test-slow
test-slow:
	$(SETUP) redis sqlite tls databases curator cxx libuv cmake go php valgrind doxygen
	@mkdir -p $(LOGS)
	@$(MAKE) test-build test-install PROFILE=ci
	@failed=0; tools/parts.sh $(SLOW_LANES) -- $(SLOW_BEHIND) || failed=1; limit=2400 tools/parts.sh $(SLOW_LAST) && exit $$failed

# Builds and installs what the parts share before any of them runs, so that no test competes with a compiler. The installations
# run beside cargo, which does not always fill both cores.
.PHONY: test-build test-install
test-build:
	$(SETUP) redis sqlite tls databases cxx libuv
	@$(call together, \
	  cargo build --profile ci -p quorlock-python -p quorlock-node -p quorlock-c -p quorlock-tests, \
	  $(MAKE) $(TOOLS)/.made $(TARGET)/programs/.made $(TARGET)/lint-tools/.made bindings-node/node_modules/.made)

# This leaves a core free for much of the time, so the lint starts beside it.
test-install:
	@$(MAKE) wheel npm clib testbed
	@$(call together, $(RUST_TESTS) --no-run, $(MAKE) $(TARGET)/test-python/.$(PROFILE))

# Runs two commands concurrently, waits for both, and fails if either does. Without `env`, the first one would ignore Ctrl-C.
together = env --default-signal $(1) & failed=0; { $(2); } || failed=1; wait $$! && exit $$failed

.PHONY: check
check: setup-redis ## run a quick check: core lint, unit tests and the conformance scenarios in Rust
	cargo fmt --all --check
	$(PYTHON) tools/layers.py
	cargo clippy --quiet --profile ci -p quorlock --all-targets --no-default-features --features tls-ring -- -D warnings
	cargo test --quiet --profile ci -p quorlock --lib --no-default-features --features tls-ring
	cargo test --quiet --profile ci -p quorlock-tests conformance:: -- --skip stored_in

# --- its parts ------------------------------------------------------------------------------------------------------

.PHONY: fmt
fmt: ## format the Rust code
	cargo fmt --all

.PHONY: lint
lint: test-lint ## check formatting, clippy, ruff, oxlint, types and the project rules
.PHONY: test-lint
test-lint: setup-sqlite lint-python lint-node
	cargo fmt --all --check
	cargo clippy --quiet --profile ci --workspace --lib --bins --tests --examples $(RING) -- -D warnings
	$(PYTHON) tests/lint.py
	$(PYTHON) tools/layers.py
	$(PYTHON) tests/layers.py
	$(PYTHON) tools/circles.py
	$(PYTHON) tests/sim/mutants.py --check
	cargo tree -p quorlock -e normal --prefix none | awk '/^ring /{ ring = 1 } /^aws-lc-rs /{ aws = 1 } END { exit ring || !aws }'

LINTERS := $(TARGET)/lint-tools/bin
$(TARGET)/lint-tools/.made: tools/requirements-lint.txt
	@echo "== Python linters into $(@D)"
	tools/venv.sh $(@D) --no-compile -r $<
	@touch $@

# mypy gets the files that ruff lints, except tests and the package, which its own test checks as installed.
.PHONY: lint-python
lint-python: setup-build $(TARGET)/lint-tools/.made
	$(LINTERS)/ruff check --quiet
	$(LINTERS)/ruff check --show-files | sed 's|^$(CURDIR)/||' | grep -vE '(^|/)tests/|^bindings-python/python/' | xargs $(LINTERS)/mypy

.PHONY: lint-node
lint-node: bindings-node/node_modules/.made
	cd bindings-node && npm run --silent lint

.PHONY: check-platforms
check-platforms: test-platforms test-windows-build ## check that the core and the bindings compile for macOS and Windows
.PHONY: test-platforms
test-platforms: setup-build
	tools/platforms.sh

# The packages of `make linux`, in one directory for each platform. Optimizing the core would take minutes for each.
MUSL := $(shell uname -m)-unknown-linux-musl
ARM64 := aarch64-unknown-linux-gnu
$(TARGET)/cross/%/$(PROFILE)/.made: $(CORE) $(shell git ls-files 'bindings-*' include ':!*/tests/*')
	rm -rf $(@D)
	$(MAKE) linux npm-packages TRIPLE=$* PACKAGES=$(@D) FREE_THREADED= CARGO_FLAGS='--config profile.ci.package.quorlock.opt-level=0'
	@touch $@

.PHONY: test-arm64 test-musl test-portable portable-build
test-arm64: setup-redis setup-arm setup-qemu setup-debian testbed $(TARGET)/cross/$(ARM64)/$(PROFILE)/.made ## run the scenarios on the ARM64 packages under qemu-user
	tests/platforms/linux.sh $(ARM64) $(TARGET)/cross/$(ARM64)/$(PROFILE)

test-musl: setup-redis setup-musl setup-debian testbed $(TARGET)/cross/$(MUSL)/$(PROFILE)/.made ## run the scenarios on the musl (Alpine) packages
	tests/platforms/linux.sh $(MUSL) $(TARGET)/cross/$(MUSL)/$(PROFILE)

portable-build: setup-build
	tests/platforms/portable.sh build

test-portable: setup-redis setup-tls setup-databases $(TARGET)/programs/.made $(TARGET)/test-python/.$(PROFILE) portable-build ## run the tests on the code for macOS, built for Linux
	@$(call together, tests/platforms/portable.sh bindings, tests/platforms/portable.sh rust $(THREADS) $(addprefix --skip ,$(RUST_SLOW)))

.PHONY: test-workflows
test-workflows: setup-build ## check the GitHub workflows with actionlint
	tools/conda.sh $(TARGET)/actionlint 'actionlint ==1.7.12' shellcheck
	for file in .github/workflows/*.yml; do \
	  PATH=$(abspath $(TARGET))/actionlint/bin:$$PATH actionlint $$file; echo "ok $$file"; \
	done

.PHONY: test-windows test-windows-build test-windows-run
test-windows: test-windows-build test-windows-run ## cross-compile for Windows, and run the scenarios and the command line under Wine
test-windows-build: setup-windows $(TOOLS)/.made
	tests/platforms/windows/build.sh
test-windows-run: setup-windows setup-redis setup-tls setup-databases testbed
	tests/platforms/windows/test.sh

.PHONY: servers
servers: setup-build $(TARGET)/servers/.made ## install every tested version of Redis and Valkey into target/servers
$(TARGET)/servers/.made: tools/servers.py tools/valkey_8.sh | $(TOOLS)/.made
	@echo "== servers of other versions into $(@D)"
	rm -rf $(@D)
	$(PYTHON) $< $(@D)
	tools/valkey_8.sh $(@D)
	@touch $@

# A suite that is split has two targets: test-NAME-fast is in `make test`, and test-NAME-slow only in `make test-all`. NAME_SLOW selects
# the slow half, and the fast half is everything else, so a new test runs in `make test` by default.
TESTS_A_CORE := 2
RUST_TESTS := cargo test --profile ci -p quorlock -p quorlock-tests $(RING) --no-fail-fast
THREADS = --test-threads=$$(($(TESTS_A_CORE) * $$(nproc)))
RUST_SLOW := credentials::an_idle_ credentials::a_hanging_ cases_growth:: atomic::o72_ atomic_chaos:: cases_ownership::o15_ rate_limit::never_more_is_admitted scale:: fuzz:: \
  two_engines:: conformance::on_a_cluster:: failovers:: moved_addresses:: undone_releases::a_failover_ sentinel::a_stale_ sentinel::a_connection_ sentinel::one_sentinel_ \
  lock_all::the_ttl_and_max_hold input_limits::keys_and_commands run_once::an_attempt_counts rate_limit_shared::cancelled_waits

.PHONY: test-rust test-rust-fast test-rust-slow test-model
test-rust: test-rust-fast test-rust-slow test-model ## run the Rust unit, conformance and integration tests, and the model checker

test-rust-fast: setup-redis setup-tls setup-databases $(TARGET)/programs/.made
	$(RUST_TESTS) -- $(THREADS) $(addprefix --skip ,$(RUST_SLOW))

test-model: setup-redis
	cargo test --profile ci -p quorlock-model --no-fail-fast -- $(THREADS)

# The second command is a sample of `make test-servers`: a few seconds for each version.
test-rust-slow: setup-redis setup-tls servers
	$(RUST_TESTS) -- $(THREADS) $(RUST_SLOW)
	tools/on_servers.sh $(RUST_TESTS) --test servers -- conformance::atomic_ mutual_exclusion_one_server password wait_in_order \
	  compares atomic::compare the_rights what_services_forbid o29 two_engines

.PHONY: test-servers
test-servers: setup-redis setup-tls servers ## run the scenarios and version-dependent tests on every version of Redis and Valkey
	tools/on_servers.sh $(RUST_TESTS) --test servers -- conformance:: cases_entry:: cases_rights:: inspect:: restarts:: sentinel:: cluster:: replicas:: compares atomic::compare --skip stored_in

FIRST ?= 0
SEEDS ?= 400

.PHONY: sim
sim: ## run the deterministic fault simulation (SEEDS=400 FIRST=0), or trace one SEED
	tests/sim/cargo.sh run -- $(if $(SEED),show $(SEED) $(FAULTS),search $(FIRST) $(SEEDS))
# On the core that has the mutants in it, with none of them on: a second one would take as long again to compile.
.PHONY: test-sim
test-sim: setup-build
	tests/sim/cargo.sh clippy -- -D warnings
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST) $(SEEDS)

.PHONY: mutants
mutants: test-mutants ## inject bugs into the core, and check that the simulation finds each
.PHONY: test-mutants
test-mutants: setup-build
	$(PYTHON) tests/sim/mutants.py

REQUIREMENTS := $(wildcard bindings-python/requirements-*.txt) tests/outside/requirements.txt
$(TARGET)/test-python/.$(PROFILE): $(DIST)/.wheel $(REQUIREMENTS)
	@rm -rf $(@D) && $(PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile $(addprefix -r ,$(REQUIREMENTS)) $(DIST)/*.whl
	@touch $@

# A background job of a script ignores SIGINT and SIGQUIT, which the tests of Ctrl-C need.
PYTEST := env --default-signal $(TARGET)/test-python/bin/python -m pytest -q -n 3 --dist loadgroup
PYTHON_SLOW_FILES := test_hosts.py test_process.py test_sql.py
PYTHON_SLOW := $(PYTHON_SLOW_FILES:%=% or) test_conformance_on_a_ or test_conformance[async- or test_o72_ or while_daemon_threads

.PHONY: test-python test-python-fast test-python-slow
test-python: test-python-fast test-python-slow ## test the wheel in a fresh venv: pytest, stubs and types

# Without --ignore, each worker would still import the slow files and their frameworks.
test-python-fast: setup-redis setup-tls $(TARGET)/test-python/.$(PROFILE) testbed
	$(PYTEST) bindings-python/tests -k 'not ($(PYTHON_SLOW))' $(PYTHON_SLOW_FILES:%=--ignore bindings-python/tests/%)

test-python-slow: setup-redis setup-tls setup-databases $(TARGET)/test-python/.$(PROFILE) testbed
	$(PYTEST) bindings-python/tests -k '$(PYTHON_SLOW)'

.PHONY: test-free-threaded test-runtimes
test-free-threaded: setup-redis setup-tls wheel-free-threaded testbed ## run the Python tests on Python 3.14t, without the GIL
	tests/platforms/free_threaded.sh $(DIST)/free-threaded/*.whl

test-runtimes: setup-redis setup-tls wheel npm testbed ## run the scenarios and exit tests on Python 3.14, Node.js 24, Bun and Deno
	DIST=$(DIST) tests/platforms/runtimes.sh

$(TARGET)/outside/.$(PROFILE): $(DIST)/.npm tests/outside/package-lock.json
	@rm -rf $(@D) && mkdir -p $(@D) && cp tests/outside/package*.json $(@D)
	cd $(@D) && npm install --no-save --ignore-scripts --no-audit --no-fund --loglevel=error $(abspath $(DIST))/*.tgz
	@touch $@

OUTSIDE_SLOW := zookeeper or test_mysql_servers or test_mysql_handshake or after_a_slow_login or test_etcd_costs.py or test_mysql_costs.py or test_a_delayed_notification_ or test_the_functions_behave_ or test_stores_credentials.py or test_frameworks.py or test_deploy.py or test_redis_py.py or test_telemetry.py or test_cli.py or test_cli_ or test_the_page_for_celery

.PHONY: test-outside test-outside-fast test-outside-slow
test-outside: lint-python test-outside-fast test-outside-slow ## test the other backends, the CLI, redis-py's own lock tests, Prometheus and frameworks

OUTSIDE_NEEDS := setup-redis setup-tls setup-databases $(TARGET)/test-python/.$(PROFILE) testbed

test-outside-fast: $(OUTSIDE_NEEDS)
	$(PYTEST) tests/outside -k 'not ($(OUTSIDE_SLOW))'
	$(PYTHON) tests/store_mutants.py --check

test-outside-slow: $(OUTSIDE_NEEDS) mysql-servers $(BUILT)/libquorlock.so setup-curator $(TARGET)/outside/.$(PROFILE)
	@$(MAKE) cli PROFILE=ci
	$(PYTEST) tests/outside -k '$(OUTSIDE_SLOW)'
	$(TARGET)/test-python/bin/python -B bench/on_stores.py $(if $(BEFORE),--before $(BEFORE)/env/ours-py/bin/python) 2

# Debian has only MariaDB.
MYSQL_8.4 := 8.4.2
MYSQL_9 := 9.6.0
.PHONY: mysql-servers $(TARGET)/mysql-8.4 $(TARGET)/mysql-9
mysql-servers: $(TARGET)/mysql-8.4 $(TARGET)/mysql-9
$(TARGET)/mysql-8.4 $(TARGET)/mysql-9: $(TARGET)/mysql-%: setup-build
	tools/conda.sh $@ 'mysql-server ==$(MYSQL_$*)'

# The events mostly wait, so several backends run at a time.
.PHONY: test-operations
test-operations: $(OUTSIDE_NEEDS) mysql-servers ## run failures and maintenance on every backend, and check the table in docs/backends.md (CELLS='etcd and slow')
	$(PYTEST) -n 5 tests/operations $(if $(CELLS),-k '$(CELLS)')

.PHONY: store-mutants
store-mutants: setup-curator setup-redis setup-databases testbed ## inject bugs into the database backends, and check that a test on a real server finds each
	$(MAKE) PROFILE=ci $(TARGET)/test-python/.ci
	$(TARGET)/test-python/bin/python tests/store_mutants.py

.PHONY: test-packages
test-packages: setup-build $(TOOLS)/.twine wheel sources ## check the metadata and contents of the packages
	$(TOOLS)/bin/twine check --strict $(DIST)/*.whl $(PACKAGES)/python/*.tar.gz
	$(PYTHON) tests/packages.py $(DIST)/*.whl $(PACKAGES)/python/*.tar.gz $(PACKAGES)/rust/*.crate

NODE_TESTS := cd bindings-node && node --test --test-timeout=300000 --test-concurrency=3
NODE_SLOW := $(patsubst %,tests/%.test.js,conformance_on_a_cluster conformance_on_stores atomic bundle from_redis process publish sql)

.PHONY: test-node test-node-fast test-node-slow
test-node: lint-node test-node-fast test-node-slow ## run the Node.js tests and type checks

test-node-fast: setup-redis setup-tls npm testbed bindings-node/node_modules/.made
	$(NODE_TESTS) $(filter-out $(NODE_SLOW),$(subst bindings-node/,,$(wildcard bindings-node/tests/*.test.js)))

test-node-slow: setup-redis setup-tls setup-databases setup-cxx npm testbed bindings-node/node_modules/.compiled
	$(NODE_TESTS) $(NODE_SLOW)

.PHONY: test-c test-c-fast test-c-slow
test-c: test-c-fast test-c-slow ## test the C library: programs built with pkg-config, header, symbols and valgrind

test-c-fast: setup-redis setup-cxx setup-libuv
	bindings-c/test.sh fast

test-c-slow: setup-redis setup-cxx setup-databases setup-cmake setup-go setup-php setup-valgrind $(TARGET)/programs/.made
	cargo test --profile ci -p quorlock-c
	bindings-c/test.sh slow

.PHONY: test-examples
test-examples: setup-redis setup-sqlite setup-tls setup-databases wheel npm testbed ## run every program in examples/, and the code blocks in README.md and docs/
	$(PYTHON) examples/test.py

.PHONY: test-git-url
test-git-url: setup-redis testbed ## install each package from a git URL
	tests/git_url.sh

.PHONY: docs
docs: setup-doxygen $(TARGET)/site-tools/.made ## build the documentation site into target/site
	site/build.sh

.PHONY: test-docs
test-docs: docs

.PHONY: test-demo
test-demo: demo
	UNFENCED=1 DIST=$(DIST) PREFIX=$(TARGET)/demo/prefix PROFILE=$(PROFILE) demo/run.sh
	DIST=$(DIST) demo/fencing.sh 15

.PHONY: test-faults
test-faults: setup-redis setup-databases wheel npm clib testbed ## kill, pause and partition 20 processes in four languages for a minute
	DIST=$(DIST) PROFILE=$(PROFILE) tests/install.sh $(TARGET)/killrun
	tests/killrun/run.sh
	tests/workers.sh interop
	tests/workers.sh limiter
	$(TARGET)/ci/quorlock-sharing

.PHONY: test-bench
test-bench: setup-redis setup-databases $(TARGET)/programs/.made wheel npm clib
	BENCH_CACHE=$(TARGET)/bench-ci PROFILE=ci bench/run.sh --quick

$(TARGET)/programs/.made: tools/programs.sh
	$< $(@D)
	@touch $@

.PHONY: testbed
testbed: $(TARGET)/programs/.made
	cargo build --quiet --profile ci -p quorlock-tests --bins

# --- figures --------------------------------------------------------------------------------------------------------

.PHONY: bench
bench: setup-redis setup-go setup-databases $(TARGET)/programs/.made ## benchmark against other lock libraries in 15 minutes (TESTS, PEERS, ROUNDS, FULL, BEFORE: see bench/README.md)
	BENCH_CACHE=$(TARGET)/bench-cache BENCH_OUT=$(TARGET)/bench PROFILE=$(PROFILE) bench/run.sh \
	  $(if $(TESTS),--tests $(TESTS)) $(if $(PEERS),--peers $(PEERS)) $(if $(ROUNDS),--rounds $(ROUNDS)) \
	  $(if $(filter-out 0,$(FULL)),--full) $(if $(BEFORE),--before $(BEFORE))
	$(if $(PEERS),,$(if $(if $(TESTS),$(findstring M1,$(TESTS))$(findstring M2,$(TESTS)),all),$(MAKE) bench-stores))

.PHONY: bench-stores
bench-stores: setup-redis setup-databases $(TARGET)/test-python/.$(PROFILE) $(TARGET)/programs/.made ## benchmark latency and handoff on the backends other than Redis against their native locks
	$(TARGET)/test-python/bin/python -B bench/on_stores.py $(if $(BEFORE),--before $(BEFORE)/env/ours-py/bin/python)
