# The Rust tests and the model checker.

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

test-rust-fast: setup-redis setup-tls setup-databases $(TARGET)/programs/.made ## the part of test-rust that is in `make test`
	$(RUST_TESTS) -- $(THREADS) $(addprefix --skip ,$(RUST_SLOW))

test-model: setup-redis ## run the model checker
	cargo test --profile ci -p quorlock-model --no-fail-fast -- $(THREADS)

# The second command is a sample of `make test-servers`: a few seconds for each version.
test-rust-slow: setup-redis setup-tls servers ## the slow Rust tests, and a sample of test-servers
	$(RUST_TESTS) -- $(THREADS) $(RUST_SLOW)
	tools/on_servers.sh $(RUST_TESTS) --test servers -- conformance::atomic_ mutual_exclusion_one_server password wait_in_order \
	  compares atomic::compare the_rights what_services_forbid o29 two_engines

.PHONY: test-servers
test-servers: setup-redis setup-tls servers ## run the scenarios and version-dependent tests on every version of Redis and Valkey
	tools/on_servers.sh $(RUST_TESTS) --test servers -- conformance:: cases_entry:: cases_rights:: inspect:: restarts:: sentinel:: cluster:: replicas:: compares atomic::compare --skip stored_in
