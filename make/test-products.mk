# Tests of what users get: the packages, examples, demos and benchmark, and all languages together under faults.

.PHONY: test-packages
test-packages: setup-build $(TOOLS)/.twine wheel sources ## check the metadata and contents of the packages
	$(TOOLS)/bin/twine check --strict $(DIST)/*.whl $(PACKAGES)/python/*.tar.gz
	$(PYTHON) tests/packages.py $(DIST)/*.whl $(PACKAGES)/python/*.tar.gz $(PACKAGES)/rust/*.crate

.PHONY: test-examples
test-examples: setup-redis setup-sqlite setup-tls setup-databases wheel npm testbed ## run every program in examples/, and the code blocks in README.md and docs/
	$(PYTHON) examples/test.py

.PHONY: test-git-url
test-git-url: setup-redis testbed ## install each package from a git URL
	tests/git_url.sh

.PHONY: test-demo
test-demo: demo ## run the demos
	UNFENCED=1 DIST=$(DIST) PREFIX=$(TARGET)/demo/prefix PROFILE=$(PROFILE) demo/run.sh
	DIST=$(DIST) demo/fencing.sh 15

.PHONY: test-faults
test-faults: setup-redis setup-databases wheel npm clib jar testbed ## kill, pause and partition 20 processes in five languages for a minute
	DIST=$(DIST) PROFILE=$(PROFILE) tests/install.sh $(TARGET)/killrun
	tests/killrun/run.sh
	tests/workers.sh interop
	tests/workers.sh limiter
	$(TARGET)/ci/quorlock-sharing

.PHONY: test-bench
test-bench: setup-redis setup-databases testbed wheel npm clib jar ## run a short benchmark, and check its cost limits
	BENCH_CACHE=$(TARGET)/bench-ci PROFILE=ci bench/run.sh --quick
