# `make check`, `make test`, `make ci` and `make test-all`, and the parts that they run.

# The part NAME is the target test-NAME. Add a new part to the list that describes it. The order within a list affects only the total time.

# The parts of `make test`. None may need git, Maven or a linter.
# These compile the core, so they run before any test with real servers.
CORE_PARTS := unit sim-cases sim-fast
# These mostly wait, so three run at a time.
FAST := rust-fast python-fast backends-fast c-fast node-fast cli-fast
# The tests with an upper bound on real time run alone.
TIMING := timing

# The parts that `make ci` adds. Those without deadlines run at idle priority.
STATIC := lint header mutants-build
# These run one at a time, because Maven has one build folder.
CI_TESTS := compatibility-fast java-lint java-fast

# The parts that `make test-all` adds to those.
SLOW := python-slow node-slow outside-slow mixed-versions rust-slow model
# These run one at a time, because they replace or install the libraries in target/ci.
INSTALLING := faults c-slow compatibility-slow java demo first-run examples recipes worker-threads runtimes
# These have no deadlines.
COMPUTING := sim mutants platforms default-features oldest-tokio docs git-url workflows dependencies compatibility-rust packages release
PACKAGING := cross-build windows-build
# Valgrind and dozens of servers need the whole machine.
HEAVY := c-leaks operations
# Overloaded locks, timing tests and the benchmark's limits need that too, and no compiler in the background.
ALONE := traffic free-threaded bench
# These run what PACKAGING has built. They run alone too, because each runs three suites at once, and most have timing tests.
PORTS := portable musl windows-run arm64

ALL_FAST := $(CORE_PARTS) $(FAST) $(TIMING)
ALL_CI := $(STATIC) $(CI_TESTS)
ALL_SLOW := $(SLOW) $(INSTALLING) $(COMPUTING) $(PACKAGING) $(HEAVY) $(ALONE) $(PORTS)
ALL_PARTS := $(ALL_FAST) $(ALL_CI) $(ALL_SLOW)
# Each of these lists is one job of .github/workflows/test-all.yml, on a machine of its own.
CROSS := $(PACKAGING) $(PORTS)
MATRIX := ALL_FAST ALL_CI SLOW INSTALLING COMPUTING HEAVY ALONE CROSS
UNKNOWN_PARTS = $(filter-out $(ALL_PARTS),$(PARTS))
lane = "$(filter $(PARTS),$(1))"
three_lanes = $(call lane,$(1)) $(call lane,$(1)) $(call lane,$(1))

.PHONY: check
check: setup-redis ## run a quick check of the core: lint, unit tests and the scripted cases
	cargo fmt --all --check
	$(PYTHON) tools/layers.py
	@$(call together, \
	  cargo clippy --quiet --profile ci --target-dir $(TARGET)/check -p quorlock --all-targets $(RING) --features tls-ring -- -D warnings, \
	  $(PLAIN_MAKE) test-unit test-sim-cases)

.PHONY: test
test: ## run the quick tests, and print the counts
	$(REQUIRE_PLAIN_PATH)
ifdef MACOS
	$(SETUP) redis rust python node
	tests/platforms/macos.sh
	@echo "== passed. On macOS, this is only a part of make test: the scenarios on Redis, and the C tests of processes. The rest needs Debian or Ubuntu."
else
	@tools/setup.sh $(APT) rust python node
	@rm -rf $(LOGS)
	@$(MAKE) test-parts PARTS='$(ALL_FAST)'
endif

.PHONY: ci ci-checks
ci: ## run what every change must pass: `make test`, lint, Java's quick tests and the comparison with the last release
	$(REQUIRE_GIT)
	@failed=0; $(MAKE) test || failed=1; $(MAKE) ci-checks || failed=1; exit $$failed

ci-checks: # run what `make ci` adds to `make test`
	@$(MAKE) test-parts PARTS='$(ALL_CI)'

.PHONY: test-all
test-all: ## run `make ci`, then the slow and rarely affected tests, and print the total counts
	@failed=0; $(MAKE) test || failed=1; echo "== make test took $$SECONDS s"; \
	$(MAKE) test-slow || failed=1; exit $$failed

.PHONY: test-slow
test-slow: # run what `make test-all` adds to `make test`
	@$(MAKE) test-parts PARTS='$(ALL_CI) $(ALL_SLOW)'

# The counts include the logs of earlier parts, back to the last `make test`.
.PHONY: test-parts
test-parts: ## run some parts of `make test-all`: PARTS='java mutants'
	$(if $(PARTS),,$(error set PARTS to some of: $(ALL_PARTS)))
	$(if $(UNKNOWN_PARTS),$(error unknown PARTS: $(UNKNOWN_PARTS). The parts are: $(ALL_PARTS)))
	$(if $(filter $(ALL_SLOW),$(PARTS)),$(SETUP) $(ALL_GROUPS))
	$(if $(filter java-%,$(PARTS)),$(SETUP) java)
	@$(MAKE) test-build PROFILE=ci
	@PREPARE=test-install tools/parts.sh \
	  --background $(call lane,$(STATIC) $(COMPUTING)) $(call lane,$(CORE_PARTS)) \
	  --then $(call three_lanes,$(FAST)) \
	  --then $(call lane,$(CI_TESTS)) \
	  --then $(call lane,$(SLOW)) $(call lane,$(INSTALLING) $(SLOW)) --idle $(call lane,$(PACKAGING)) \
	  --then $(call lane,$(HEAVY)) \
	  --alone $(call lane,$(TIMING) $(PORTS) $(ALONE))

.PHONY: parts-matrix
parts-matrix: # print the PARTS of each job of the workflow test-all.yml, as JSON
	@printf '"%s"\n' $(foreach list,$(MATRIX),'$($(list))') | paste -sd , | sed 's/.*/[&]/'

# These tests mostly sleep, so two languages run at a time.
.PHONY: test-timing
test-timing: # run the tests that have an upper bound on real time; they need an idle machine
	@$(MAKE) --jobs=2 --keep-going --output-sync test-python-timing test-node-timing test-c-timing test-rust-timing

# Builds and installs what the parts share before any of them runs, so that no test competes with a compiler. The installations
# run beside cargo, which does not always fill both cores.
.PHONY: test-build test-install
test-build: # compile the libraries and install the tools that the tests need
	$(SETUP) $(APT) rust redis sqlite tls databases cxx libuv
	@$(call together, \
	  cargo build --profile ci -p quorlock-python -p quorlock-node -p quorlock-c -p quorlock-tests, \
	  $(PLAIN_MAKE) $(patsubst %,%/.made,$(TOOLS) $(TARGET)/programs bindings-node/node_modules $(TARGET)/test-python))

# This leaves a core free for much of the time, so the parts without deadlines start beside it.
test-install: wheel npm clib testbed $(TARGET)/test-python/.$(PROFILE) # build the test programs, and install the packages for the tests
	$(RUST_TESTS) --no-run

# Runs two commands concurrently, waits for both, and fails if either does. Without `env`, the first one would ignore Ctrl-C.
together = env --default-signal $(1) & failed=0; { $(2); } || failed=1; wait $$! && exit $$failed
# `make -n` runs every line that names MAKE directly, so a line that also has another command uses this.
PLAIN_MAKE = $(MAKE)

# Follows `cargo test`, which succeeds if its filter matches nothing.
REQUIRE_MATCH = $(if $(CASE),| awk '{ print; fflush() } /^running [1-9]/ { ran = 1 } END { if (!ran) print "no test ran for this CASE"; exit !ran }')
