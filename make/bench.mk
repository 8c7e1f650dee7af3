# The benchmarks.

COMMA := ,
# The Java comparison needs none of these.
BENCH_SETUP := $(if $(filter-out java,$(or $(TESTS),all)),setup-go setup-databases testbed)

.PHONY: bench
bench: setup-redis $(BENCH_SETUP) ## benchmark against other lock libraries in 30 minutes (TESTS, PEERS, ROUNDS, FULL, BEFORE: see bench/README.md)
	BENCH_CACHE=$(TARGET)/bench-cache BENCH_OUT=$(TARGET)/bench PROFILE=$(PROFILE) bench/run.sh \
	  $(if $(TESTS),--tests $(TESTS)) $(if $(PEERS),--peers $(PEERS)) $(if $(ROUNDS),--rounds $(ROUNDS)) \
	  $(if $(filter-out 0,$(FULL)),--full) $(if $(BEFORE),--before $(BEFORE))
	$(if $(PEERS),,$(if $(if $(TESTS),$(filter uncontended handoff M1 M2,$(subst $(COMMA), ,$(TESTS))),all),$(MAKE) bench-stores))
	$(if $(PEERS)$(TESTS),,$(MAKE) bench-crowds)

.PHONY: bench-release
bench-release: setup-redis ## compare the speed with the last release's, in under 10 minutes after the builds (BASE, CANDIDATE, ROUNDS, PEERS: see bench/README.md)
	$(REQUIRE_GIT)
	BASE='$(strip $(BASE))' CANDIDATE='$(strip $(CANDIDATE))' bench/release.sh --rounds $(or $(ROUNDS),12) --peers '$(or $(PEERS),quorlock-*)'

.PHONY: bench-features
bench-features: setup-redis ## benchmark every feature against the fastest peer of each language, in under 10 minutes after the build (FEATURES: see bench/README.md)
	needs=$$($(PYTHON) -B bench/features.py --needs $(FEATURES)); BENCH_CACHE=$(TARGET)/bench-cache PROFILE=$(PROFILE) bench/run.sh --prepare $$needs
	$(PYTHON) -B bench/features.py --cache $(TARGET)/bench-cache --out $(TARGET)/bench/features.md $(FEATURES)

.PHONY: bench-stores
bench-stores: setup-redis setup-databases $(TARGET)/test-python/.$(PROFILE) testbed # benchmark latency and handoff on the backends other than Redis against their native locks
	$(TARGET)/test-python/bin/python -B bench/on_stores.py $(if $(BEFORE),--before $(BEFORE)/env/ours-py/bin/python)

.PHONY: bench-crowds
bench-crowds: setup-redis setup-databases $(TARGET)/test-python/.$(PROFILE) testbed # benchmark up to 100,000 waiters in 5 minutes (CROWDS: see bench/README.md)
	BENCH_CACHE=$(TARGET)/bench-cache bench/run.sh --prepare peers-java peers-py
	$(TARGET)/test-python/bin/python -B bench/crowds.py --cache $(TARGET)/bench-cache --plot $(TARGET)/bench/waiter-load.svg $(CROWDS)

.PHONY: bench-replicated
bench-replicated: setup-redis $(TARGET)/test-python/.$(PROFILE) testbed # compare the Java client with Redisson under Sentinel with one replica, in 2 minutes
	BENCH_CACHE=$(TARGET)/bench-cache PROFILE=$(PROFILE) bench/run.sh --prepare ours-java peers-java
	$(TARGET)/test-python/bin/python -B bench/replicated.py --cache $(TARGET)/bench-cache

.PHONY: bench-single-flight
bench-single-flight: setup-redis # compare get_or_run with a lock and a second read by hand, and time a hit, in under 2 minutes after the build
	BENCH_CACHE=$(TARGET)/bench-cache PROFILE=$(PROFILE) bench/run.sh --prepare ours-py features-py ours-node features-node
	$(PYTHON) -B bench/single_flight.py --cache $(TARGET)/bench-cache

.PHONY: bench-overload
bench-overload: setup-redis setup-databases $(TARGET)/test-python/.$(PROFILE) testbed # check that overloaded locks and rate limits keep their throughput, in 9 minutes (OVERLOAD: see bench/README.md)
	$(TARGET)/test-python/bin/python -B bench/overload.py $(OVERLOAD)

.PHONY: bench-sale
bench-sale: setup-redis setup-databases testbed # benchmark a sale from two Spring Boot instances against Redisson and a row lock in about 30 minutes (SALE: see bench/README.md)
	BENCH_CACHE=$(TARGET)/bench-cache PROFILE=$(PROFILE) bench/run.sh --prepare sale
	$(PYTHON) -B bench/sale.py --cache $(TARGET)/bench-cache --out $(TARGET)/bench $(SALE)
