# The tests that pytest runs: the Python package, the other backends, the command line and integrations.

REQUIREMENTS := $(wildcard bindings-python/requirements-*.txt) tests/requirements.txt
$(TARGET)/test-python/.made: $(REQUIREMENTS)
	tools/venv.sh $(@D) --no-compile $(addprefix -r ,$^)
	@touch $@

# The environment has the wheel of one profile at a time.
$(TARGET)/test-python/.$(PROFILE): $(DIST)/.wheel $(TARGET)/test-python/.made
	@find $(@D) -maxdepth 1 -type f -name '.*' ! -name .made -delete
	$(TOOLS)/bin/python -m pip --python $(@D)/bin/python install --quiet --disable-pip-version-check --force-reinstall $(DIST)/*.whl
	@touch $@

# The npm package, installed beside the frameworks that it is tested with.
$(TARGET)/integrations/.$(PROFILE): $(DIST)/.npm tests/integrations/package-lock.json
	@rm -rf $(@D) && mkdir -p $(@D) && cp tests/integrations/package*.json $(@D)
	cd $(@D) && npm install --no-save --ignore-scripts --no-audit --no-fund --loglevel=error $(abspath $(DIST))/*.tgz
	@touch $@

# The ORMs that fenced transactions are tested with. Only slow tests use them.
$(TARGET)/orms/.made: tests/integrations/orms/package-lock.json $(wildcard tests/integrations/orms/requirements*.txt) | $(TOOLS)/.made
	@rm -rf $(@D) && mkdir -p $(@D) && cp tests/integrations/orms/package*.json $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --target $(@D)/python -r tests/integrations/orms/requirements.txt
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --target $(@D)/sqlalchemy-2.0 \
	  -r tests/integrations/orms/requirements-sqlalchemy-2.0.txt
	@touch $@

$(TARGET)/orms/.$(PROFILE): $(DIST)/.npm $(TARGET)/orms/.made
	@find $(@D) -maxdepth 1 -type f -name '.*' ! -name .made -delete
	@rm -rf $(@D)/node_modules/quorlock && mkdir $(@D)/node_modules/quorlock
	tar -xzf $(DIST)/*.tgz --strip-components 1 -C $(@D)/node_modules/quorlock
	@touch $@

# The published wheel does not load on Python 3.14, so a test for which conda-forge has no 3.15 builds its own with this flag.
FOR_PYTHON_3.14 := --features pyo3/abi3-py314

# uWSGI embeds libpython, and conda-forge has that only up to 3.14. Only slow tests use it.
.PHONY: $(TARGET)/uwsgi
$(TARGET)/uwsgi: setup-build $(TOOLS)/.made
	tools/conda.sh $@ 'python ==3.14.8 *_cp314' 'libpython ==3.14.8' pip
	CC=gcc LDFLAGS=-Wl,-rpath,$(abspath $@)/lib $@/bin/python -m pip install --quiet --disable-pip-version-check --root-user-action ignore uwsgi==2.0.31
	rm -rf $@/wheel $@/quorlock
	PYO3_CONFIG_FILE=$(abspath tests/integrations/pyo3-uwsgi.txt) $(TOOLS)/bin/maturin build --quiet --profile $(PROFILE) $(FOR_PYTHON_3.14) \
	  --manifest-path bindings-python/Cargo.toml --out $@/wheel
	$(PYTHON) -m zipfile --extract $@/wheel/*.whl $@/quorlock

# A background job of a script ignores SIGINT and SIGQUIT, which the tests of Ctrl-C need.
PYTEST := env --default-signal $(TARGET)/test-python/bin/python -m pytest -q -n 3 --dist loadgroup
PYTEST_NEEDS := setup-redis setup-tls $(TARGET)/test-python/.$(PROFILE) testbed

# A test with `@pytest.mark.slow` runs only in `make test-all`. The plugin marks the slow tests of the files that stay unchanged.
PYTEST_BINDING := PYTHONPATH=tests/testbed $(PYTEST) -p slow_marker --strict-markers bindings-python/tests

.PHONY: test-python test-python-fast test-python-timing test-python-slow
test-python: test-python-fast test-python-timing test-python-slow # test the wheel in a venv: pytest, stubs and types

test-python-fast: $(PYTEST_NEEDS) # the part of test-python that is in `make test`
	$(PYTEST_BINDING) -m 'not slow and not timing'

test-python-timing: $(PYTEST_NEEDS) # the part of test-python that is in test-timing
	$(PYTEST_BINDING) -m timing

test-python-slow: $(PYTEST_NEEDS) setup-databases # the rest of test-python
	$(PYTEST_BINDING) -m 'slow and not timing'

OUTSIDE_NEEDS := $(PYTEST_NEEDS) setup-databases $(TARGET)/programs/.made
BACKENDS_NEED := $(OUTSIDE_NEEDS) mysql-servers setup-curator $(TARGET)/etcd-3.5/.made
CLI_NEEDS := $(OUTSIDE_NEEDS) $(TARGET)/integrations/.$(PROFILE)
INTEGRATIONS_NEED := $(CLI_NEEDS) $(TARGET)/orms/.$(PROFILE) bindings-node/node_modules/.compiled mysql-servers $(TARGET)/uwsgi
TRAFFIC := tests/backends/test_traffic.py
MANUAL := tests/manual --ignore tests/manual/recipes
PYTEST_SUITES := $(PYTEST) --timeout 240 --ignore $(TRAFFIC)

# One overloaded lock keeps its clients and its server busy on more than one core, so these run one at a time.
.PHONY: test-traffic
test-traffic: $(OUTSIDE_NEEDS) mysql-servers # the part of test-backends that needs an idle machine
	$(PYTEST) -n 0 --timeout 240 $(TRAFFIC)

.PHONY: test-backends test-cli test-integrations
test-backends: $(BACKENDS_NEED) # test locks on PostgreSQL, MySQL, etcd and ZooKeeper, with faults
	$(PYTEST_SUITES) tests/backends
	@$(MAKE) test-traffic

test-cli: $(CLI_NEEDS) # test the `quorlock` command: the static binary, and those of the wheel and the npm package
	@$(MAKE) cli PROFILE=ci
	$(PYTEST_SUITES) tests/cli

test-integrations: $(INTEGRATIONS_NEED) # test quorlock with redis-py's own lock tests, frameworks, OpenTelemetry and Prometheus
	$(PYTEST_SUITES) tests/integrations

.PHONY: test-manual
test-manual: $(INTEGRATIONS_NEED) # run the manual's programs for frameworks, schedulers and backups
	$(PYTEST_SUITES) $(MANUAL)

.PHONY: test-backends-fast test-cli-fast test-outside-slow
test-backends-fast: $(OUTSIDE_NEEDS) # the parts of test-backends, test-integrations and test-manual that are in `make test`
	$(PYTEST_SUITES) tests/backends tests/integrations $(MANUAL) -m 'not slow'
	$(PYTHON) tests/backends/mutants.py --check

test-cli-fast: $(OUTSIDE_NEEDS) # the part of test-cli that is in `make test`, and the tests in tools/tests
	$(PYTEST_SUITES) -c tests/pytest.ini tests/cli tools/tests -m 'not slow'

# One pytest run for all four, so that their tests fill each other's waits.
test-outside-slow: $(BACKENDS_NEED) $(INTEGRATIONS_NEED) # the slow tests of test-backends, test-cli, test-integrations and test-manual
	@$(MAKE) cli PROFILE=ci
	$(PYTEST_SUITES) tests/backends tests/cli tests/integrations $(MANUAL) -m slow
	$(TARGET)/test-python/bin/python -B bench/on_stores.py $(if $(BEFORE),--before $(BEFORE)/env/ours-py/bin/python) 2

# The events mostly wait, so several backends run at a time.
.PHONY: test-operations
test-operations: $(OUTSIDE_NEEDS) setup-iproute mysql-servers $(TARGET)/etcd-3.5/.made $(TARGET)/etcd-3.7/.made # run failures and maintenance on every backend, and check the table in tests/faults/operations/README.md (CELLS='etcd and slow')
	$(PYTEST) -n 5 tests/faults/operations $(if $(CELLS),-k '$(CELLS)')

.PHONY: store-mutants
store-mutants: setup-curator setup-redis setup-databases testbed # inject bugs into the database backends, and check that a test on a real server finds each
	$(MAKE) PROFILE=ci $(TARGET)/test-python/.ci
	$(TARGET)/test-python/bin/python tests/backends/mutants.py

# The last release is built by its own Makefile. Its commit never changes, so neither step is repeated.
LAST_RELEASE_TREE := $(TARGET)/releases/$(shell sed -n 's/^LAST_RELEASE = "\(.*\)"/\1/p' tests/compatibility/releases.py 2>/dev/null)
$(TARGET)/releases/%/.extracted:
	$(REQUIRE_GIT)
	@git cat-file -e '$*^{commit}' || { echo "this clone lacks the released commit $*: run git fetch --unshallow" >&2; exit 1; }
	@rm -rf $(@D) && mkdir -p $(@D)
	tools/extract_commit.sh $* $(@D)
	@touch $@

$(LAST_RELEASE_TREE)/venv/.made: $(LAST_RELEASE_TREE)/.extracted bindings-python/requirements-test.txt | setup-build
	env -u CARGO_TARGET_DIR $(PLAIN_MAKE) -C $(LAST_RELEASE_TREE) wheel PROFILE=ci
	tools/venv.sh $(@D) $(LAST_RELEASE_TREE)/target/dist/ci/*.whl $$(grep -hE '^redis==' $(REQUIREMENTS))
	@touch $@

.PHONY: last-release test-mixed-versions
last-release: $(LAST_RELEASE_TREE)/venv/.made # build the last release's wheel, and install it into target/releases/COMMIT/venv

test-mixed-versions: $(OUTSIDE_NEEDS) mysql-servers last-release # test that this version and the last release share every primitive on every backend
	$(PYTEST_SUITES) -n 4 tests/compatibility/mixed_versions
