# Tests of what users get: the packages, examples, demos and benchmark, and all languages together under faults.

REHEARSED := $(TARGET)/release-check/packages
.PHONY: release-check test-packages test-release
release-check: test-packages test-release # rehearse a release: build the packages, publish them on loopback, and install them by name

# build.sh writes this file last. It needs a clone, but make reads this line in a source archive too.
$(REHEARSED)/SHA256SUMS: $(wildcard $(shell git ls-files 2>/dev/null))
	tests/release/build.sh

test-packages: setup-java $(REHEARSED)/SHA256SUMS # build the packages, and check their contents
	$(PYTHON) tests/release/packages.py $(REHEARSED)/python/* $(REHEARSED)/rust/*

REHEARSAL_TOOLS := setup-redis setup-java setup-gpg testbed tests/release/node_modules/.made $(TARGET)/release-tools/.made
test-release: $(REHEARSAL_TOOLS) $(REHEARSED)/SHA256SUMS # publish those packages on loopback, install them by name, and run README's examples
	$(TARGET)/release-tools/bin/python -m pytest -q --durations=5 tests/release

.PHONY: test-examples
test-examples: setup-redis setup-sqlite setup-tls setup-databases wheel npm testbed # run every program in examples/, and the code blocks in README.md and docs/
	$(PYTHON) tests/manual/test.py

.PHONY: test-git-url
test-git-url: setup-redis testbed tests/release/node_modules/.made # install each package from a git URL
	tests/release/git_url.sh

.PHONY: test-demo
test-demo: demo # run the demos, and the README's examples and the tutorial with the demo's packages
	$(PYTHON) -B tests/manual/after_demo.py
	$(PYTHON) -B tests/manual/tutorial.py
	UNFENCED=1 DIST=$(DIST) PREFIX=$(TARGET)/demo/prefix PROFILE=$(PROFILE) demo/run.sh
	DIST=$(DIST) demo/fencing.sh 15

.PHONY: test-faults
test-faults: setup-redis setup-databases wheel npm clib jar testbed # kill, pause and partition 20 processes in five languages for a minute
	DIST=$(DIST) PROFILE=$(PROFILE) tests/faults/install.sh $(TARGET)/killrun
	tests/faults/killrun/run.sh
	tests/faults/workers.sh interop
	tests/faults/workers.sh limiter
	$(TARGET)/ci/quorlock-sharing

.PHONY: test-bench
test-bench: setup-redis setup-databases testbed wheel npm clib jar # run a short benchmark, and check its cost limits
	BENCH_CACHE=$(TARGET)/bench-ci PROFILE=ci bench/run.sh --quick
	BENCH_CACHE=$(TARGET)/bench-ci PROFILE=ci bench/run.sh --prepare features-py features-node features-java features-c sale
	$(PYTHON) -B bench/features.py --quick --cache $(TARGET)/bench-ci --out $(TARGET)/bench/quick/features.md
	$(PYTHON) -B bench/sale.py --quick --cache $(TARGET)/bench-ci --out $(TARGET)/bench/quick
