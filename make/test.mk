# `make test` and `make test-all`: which parts they run, and in which order.

# tools/parts.sh runs the lanes concurrently, and the parts of a lane in order. The BEHIND lanes have idle priority, for parts without
# deadlines. c, examples, demo, faults, bench and worker-threads must share a lane, because they replace or install the C library in target/ci.
# free-threaded belongs there too, because it replaces the Python module that the demo builds.
# cli-fast waits for the bindings, whose tests have time bounds. It starts each program in a session of its own, and Linux (autogroup
# scheduling) gives each session as much processor time as all other tests together.
LANES := "rust-fast backends-fast @python-fast cli-fast" "node-fast c-fast python-fast compatibility-fast"
BEHIND := "lint header sim-fast"
# The other lanes start when the first two have ended, and c-leaks and operations run alone: valgrind, dozens of servers, an emulator, Wine
# or an unoptimized core would break time bounds. The first idle lane compiles for them in advance, and the second may continue beside them.
SLOW_LANES := "python-slow node-slow outside-slow rust-slow model" "faults c-slow compatibility-slow java demo examples bench worker-threads free-threaded runtimes" \
  "@model @runtimes c-leaks operations @cross-build portable @windows-build windows-run" "@operations @cross-build musl arm64"
SLOW_BEHIND := "cross-build windows-build" "sim mutants platforms docs git-url workflows @cross-build packages compatibility-rust"

.PHONY: test
test: ## run the tests required for every change, and print the counts
	@rm -rf $(LOGS) && mkdir -p $(LOGS)
	@$(MAKE) test-build PROFILE=ci
	@BEFORE=test-install tools/parts.sh $(LANES) -- $(BEHIND)

.PHONY: test-all
test-all: ## run `make test`, then the slow and rarely affected tests, and print the total counts
	@failed=0; $(MAKE) test || failed=1; echo "== make test took $$SECONDS s"; \
	$(MAKE) test-slow || failed=1; exit $$failed

# What `make test-all` adds. The counts include the logs of the last `make test`.
.PHONY: test-slow
test-slow: ## run what `make test-all` adds to `make test`
	$(SETUP) $(ALL_GROUPS)
	@mkdir -p $(LOGS)
	@$(MAKE) test-build test-install PROFILE=ci
	@limit=2400 tools/parts.sh $(SLOW_LANES) -- $(SLOW_BEHIND)

# Builds and installs what the parts share before any of them runs, so that no test competes with a compiler. The installations
# run beside cargo, which does not always fill both cores.
.PHONY: test-build test-install
test-build: ## compile the libraries and install the tools that the tests need
	$(SETUP) redis sqlite tls databases cxx libuv
	@$(call together, \
	  cargo build --profile ci -p quorlock-python -p quorlock-node -p quorlock-c -p quorlock-tests, \
	  $(MAKE) $(TOOLS)/.made $(TARGET)/programs/.made $(TARGET)/lint-tools/.made bindings-node/node_modules/.made)

# This leaves a core free for much of the time, so the lint starts beside it.
test-install: ## build the test programs, and install the packages for the tests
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
	cargo test --quiet --profile ci -p quorlock-tests conformance:: -- --skip other_backends::
