# The demos.

# The demo uses the faster `ci` profile unless PROFILE is set.
QUICK = $(if $(filter file,$(origin PROFILE)),ci,$(PROFILE))

.PHONY: demo
demo: ## show four languages sharing one lock while servers crash; writes target/demo/timeline.svg
	$(REQUIRE_PLAIN_PATH)
	@$(MAKE) demo-run PROFILE=$(QUICK)

.PHONY: demo-run
demo-run: demo-build wheel npm # run the demo with the packages of PROFILE
	QUORLOCK_SHARED_ONLY=1 $(MAKE) install PREFIX=$(abspath $(TARGET)/demo/prefix) LIBDIR= DESTDIR= PROFILE=$(PROFILE)
	DIST=$(DIST) PREFIX=$(TARGET)/demo/prefix PROFILE=$(PROFILE) demo/run.sh

# One cargo call builds everything, which keeps all cores busy. On macOS, only maturin has the flags that link the Python module.
.PHONY: demo-build
demo-build: # compile what the demo needs
	$(SETUP) redis sqlite rust python node
	@echo "== the library for four languages; on two cores this takes some minutes the first time"
	cargo build --profile $(PROFILE) $(if $(MACOS),,-p quorlock-python) -p quorlock-node -p quorlock-c -p quorlock-demo

.PHONY: demo-fencing
demo-fencing: setup-redis setup-rust setup-python wheel ## count the updates lost to paused holders, with and without fencing tokens (SECONDS=60)
	DIST=$(DIST) demo/fencing.sh $(SECONDS)
