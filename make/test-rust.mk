# The Rust tests and the model checker.

# A suite that is split has two targets: test-NAME-fast is in `make test`, and test-NAME-slow only in `make test-all`. NAME_SLOW selects
# the slow half, and the fast half is everything else, so a new test runs in `make test` by default.
TESTS_A_CORE := 2
# Under `make --jobs`, cargo would warn that it cannot connect to the job server.
CARGO_TEST := env -u MAKEFLAGS -u MFLAGS cargo test --profile ci
RUST_TESTS := $(CARGO_TEST) -p quorlock-tests --no-fail-fast
CONCURRENT_TESTS = $$(($(TESTS_A_CORE) * $$(nproc)))
THREADS = --test-threads=$(CONCURRENT_TESTS)
# The tests of a process share quorlock's one thread. On a loaded machine, a busy test can delay the others' requests past their timeouts.
ISOLATED_RUST_TESTS = $(RUST_TESTS) --tests --config "target.'cfg(unix)'.runner = ['$(CURDIR)/tools/process_per_test.sh', '$(CONCURRENT_TESTS)']"
# Tests are selected only by module. A slow test is in a `mod slow`, and the sample for all server versions is in `mod every_version`.
RUST_SLOW := slow::
RUST_TIMING := timing::
RUST_SCENARIOS := conformance::
VERSION_DEPENDENT := every_version:: conformance:: primitives::inspect:: primitives::break_lock:: observability:: redis::acl:: redis::cluster:: \
  redis::handshake:: redis::replicas:: redis::restarts:: redis::scripts:: redis::sentinel:: redis::server_errors:: lock::fencing::

.PHONY: test-rust test-unit test-rust-timing test-rust-fast test-rust-scenarios test-rust-integration test-rust-slow test-model
test-rust: test-unit test-rust-fast test-rust-timing test-rust-slow test-model # run the Rust unit, conformance and integration tests, and the model checker

# workspace-hack selects the dependencies that target/ci already has.
UNIT_TESTS := cargo test --quiet --profile ci -p quorlock -p workspace-hack --lib $(RING) \
  --features tls-ring,memory,postgresql,etcd,mysql,zookeeper
test-unit: setup-redis # run the unit tests of the core, or those whose names contain CASE
	$(UNIT_TESTS) $(CASE) $(REQUIRE_MATCH)

RUST_FAST_NEEDS := setup-redis setup-tls setup-databases $(TARGET)/programs/.made
test-rust-fast: $(RUST_FAST_NEEDS) # the part of test-rust that is in `make test`
	$(RUST_TESTS) --no-run
	@$(MAKE) --jobs=2 --keep-going --output-sync test-rust-scenarios test-rust-integration

test-rust-scenarios: $(RUST_FAST_NEEDS) # the conformance scenarios of test-rust-fast
	$(ISOLATED_RUST_TESTS) -- $(RUST_SCENARIOS) $(addprefix --skip ,$(RUST_SLOW) $(RUST_TIMING))

test-rust-integration: $(RUST_FAST_NEEDS) # the rest of test-rust-fast
	$(ISOLATED_RUST_TESTS) -- $(addprefix --skip ,$(RUST_SCENARIOS) $(RUST_SLOW) $(RUST_TIMING))
	$(CARGO_TEST) -p quorlock -p quorlock-tests $(RING) --doc

test-rust-timing: setup-redis # the part of test-rust that is in test-timing
	$(ISOLATED_RUST_TESTS) -- $(RUST_TIMING)

# All other builds use ring, and most have every backend.
.PHONY: test-default-features
test-default-features: setup-redis # run the core's unit tests and doc tests with its default features
	cargo test --profile ci -p quorlock

# All other builds use the tokio of Cargo.lock.
.PHONY: test-oldest-tokio
test-oldest-tokio: setup-redis # run the core's unit tests with the oldest tokio that it allows
	tests/platforms/oldest_tokio.sh $(UNIT_TESTS)

test-model: setup-redis # run the model checker
	cargo test --profile ci -p quorlock-model --no-fail-fast -- $(THREADS)

# The second command is a sample of `make test-servers`: a few seconds for each version.
test-rust-slow: setup-redis setup-tls servers # the slow Rust tests, and a sample of test-servers
	$(RUST_TESTS) -- $(THREADS) $(RUST_SLOW)
	tools/on_servers.sh $(RUST_TESTS) --test servers -- every_version::

.PHONY: test-servers
test-servers: setup-redis setup-tls servers # run the scenarios and version-dependent tests on every version of Redis and Valkey
	tools/on_servers.sh $(RUST_TESTS) --test servers -- $(VERSION_DEPENDENT) --skip other_backends::
