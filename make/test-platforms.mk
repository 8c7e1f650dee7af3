# Tests on other operating systems, processors and language runtimes.

.PHONY: test-platforms
test-platforms: setup-build # check that the core and the bindings compile for other systems
	tools/platforms.sh

.PHONY: test-first-run
test-first-run: setup-redis setup-sqlite $(TARGET)/test-python/.$(PROFILE) # run set-up, the demo and the install with only the programs that a Mac has
	$(PYTEST) -n 0 tests/platforms/test_first_run.py

# The packages of `make linux`, in one directory for each platform.
MUSL := $(shell uname -m)-unknown-linux-musl
ARM64 := aarch64-unknown-linux-gnu
$(TARGET)/cross/%/$(PROFILE)/.made: $(CORE) $(NODE_SOURCES) $(call sources,bindings-python bindings-c bindings-java include)
	rm -rf $(@D)
	$(MAKE) linux npm-packages TRIPLE=$* PACKAGES=$(@D) FREE_THREADED=
	@touch $@

.PHONY: test-cross-build test-arm64 test-musl test-portable portable-build
test-cross-build: setup-arm $(patsubst %,$(TARGET)/cross/%/$(PROFILE)/.made,$(MUSL) $(ARM64)) portable-build # compile what test-musl, test-arm64 and test-portable run
	@echo "ok built for $(MUSL), $(ARM64) and the code for macOS"

test-arm64: setup-redis setup-arm setup-qemu setup-debian testbed $(TARGET)/cross/$(ARM64)/$(PROFILE)/.made # run the scenarios on the ARM64 packages under qemu-user
	tests/platforms/linux.sh $(ARM64) $(TARGET)/cross/$(ARM64)/$(PROFILE)

test-musl: setup-redis setup-musl setup-debian testbed $(TARGET)/cross/$(MUSL)/$(PROFILE)/.made # run the scenarios on the musl (Alpine) packages
	tests/platforms/linux.sh $(MUSL) $(TARGET)/cross/$(MUSL)/$(PROFILE)

portable-build: setup-build # build the code for macOS on Linux
	tests/platforms/portable.sh build

test-portable: setup-redis setup-tls setup-databases $(TARGET)/programs/.made $(TARGET)/test-python/.$(PROFILE) portable-build # run the tests on the code for macOS, built for Linux
	@$(call together, tests/platforms/portable.sh bindings, tests/platforms/portable.sh rust $(THREADS) $(addprefix --skip ,$(RUST_SLOW) $(RUST_TIMING)))
	tests/platforms/portable.sh rust $(THREADS) $(RUST_TIMING)
	tests/platforms/portable.sh timing

.PHONY: test-windows test-windows-build test-windows-run
test-windows: test-windows-build test-windows-run # cross-compile for Windows, and run the scenarios and the command line under Wine
test-windows-build: setup-windows $(TOOLS)/.made # cross-compile for Windows
	tests/platforms/windows/build.sh
test-windows-run: setup-windows setup-redis setup-tls setup-databases testbed # run the Windows build under Wine
	tests/platforms/windows/test.sh

# In this mode no caller runs the tasks, and they run in parallel.
ON_WORKERS := export QUORLOCK_WORKER_THREADS=2;
.PHONY: test-worker-threads
test-worker-threads: $(PYTEST_NEEDS) setup-databases npm # run the scenarios in every language with QUORLOCK_WORKER_THREADS=2
	$(ON_WORKERS) $(RUST_TESTS) --test servers -- $(THREADS) conformance:: $(addprefix --skip ,$(RUST_SLOW))
	$(ON_WORKERS) $(PYTEST) bindings-python/tests/test_conformance.py -k 'test_conformance[sync-'
	$(ON_WORKERS) $(NODE_TESTS) tests/conformance.test.js
	$(ON_WORKERS) bindings-c/test.sh scenarios

.PHONY: test-free-threaded test-runtimes
test-free-threaded: setup-redis setup-tls $(TOOLS)/.made testbed # run the Python tests without the GIL, on 3.14t, which is conda-forge's newest
	rm -rf $(TARGET)/free-threaded
	$(call free_threaded_build,tests/platforms,3.14) --quiet --profile $(PROFILE) $(FOR_PYTHON_3.14) \
	  --manifest-path bindings-python/Cargo.toml --out $(TARGET)/free-threaded
	tests/platforms/free_threaded.sh $(TARGET)/free-threaded/*.whl -m 'not timing'
	tests/platforms/free_threaded.sh $(TARGET)/free-threaded/*.whl -m timing

test-runtimes: setup-redis setup-tls $(TARGET)/test-python/.$(PROFILE) npm testbed # run the scenarios and exit tests on Bun and Deno
	DIST=$(DIST) tests/platforms/runtimes.sh
