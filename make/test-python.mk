# The tests that pytest runs: the Python package, the other backends, the command line and integrations.

REQUIREMENTS := $(wildcard bindings-python/requirements-*.txt) tests/outside/requirements.txt
$(TARGET)/test-python/.$(PROFILE): $(DIST)/.wheel $(REQUIREMENTS)
	@rm -rf $(@D) && $(PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile $(addprefix -r ,$(REQUIREMENTS)) $(DIST)/*.whl
	@touch $@

# A background job of a script ignores SIGINT and SIGQUIT, which the tests of Ctrl-C need.
PYTEST := env --default-signal $(TARGET)/test-python/bin/python -m pytest -q -n 3 --dist loadgroup
PYTHON_SLOW_FILES := test_hosts.py test_process.py test_sql.py
PYTHON_SLOW := $(PYTHON_SLOW_FILES:%=% or) test_conformance_on_a_ or test_conformance[async- or test_o72_ or while_daemon_threads

.PHONY: test-python test-python-fast test-python-slow
test-python: test-python-fast test-python-slow ## test the wheel in a fresh venv: pytest, stubs and types

# Without --ignore, each worker would still import the slow files and their frameworks.
test-python-fast: setup-redis setup-tls $(TARGET)/test-python/.$(PROFILE) testbed ## the part of test-python that is in `make test`
	$(PYTEST) bindings-python/tests -k 'not ($(PYTHON_SLOW))' $(PYTHON_SLOW_FILES:%=--ignore bindings-python/tests/%)

test-python-slow: setup-redis setup-tls setup-databases $(TARGET)/test-python/.$(PROFILE) testbed ## the rest of test-python
	$(PYTEST) bindings-python/tests -k '$(PYTHON_SLOW)'

$(TARGET)/outside/.$(PROFILE): $(DIST)/.npm tests/outside/package-lock.json
	@rm -rf $(@D) && mkdir -p $(@D) && cp tests/outside/package*.json $(@D)
	cd $(@D) && npm install --no-save --ignore-scripts --no-audit --no-fund --loglevel=error $(abspath $(DIST))/*.tgz
	@touch $@

OUTSIDE_SLOW := zookeeper or test_mysql_servers or test_mysql_handshake or after_a_slow_login or test_etcd_costs.py or test_mysql_costs.py or test_a_delayed_notification_ or test_the_functions_behave_ or test_stores_credentials.py or test_frameworks.py or test_deploy.py or test_redis_py.py or test_telemetry.py or test_cli.py or test_cli_ or test_the_page_for_celery

.PHONY: test-outside test-outside-fast test-outside-slow
test-outside: lint-python test-outside-fast test-outside-slow ## test the other backends, the CLI, redis-py's own lock tests, Prometheus and frameworks

OUTSIDE_NEEDS := setup-redis setup-tls setup-databases $(TARGET)/test-python/.$(PROFILE) testbed

test-outside-fast: $(OUTSIDE_NEEDS) ## the part of test-outside that is in `make test`
	$(PYTEST) tests/outside -k 'not ($(OUTSIDE_SLOW))'
	$(PYTHON) tests/store_mutants.py --check

test-outside-slow: $(OUTSIDE_NEEDS) mysql-servers $(BUILT)/libquorlock.so setup-curator $(TARGET)/outside/.$(PROFILE) ## the rest of test-outside
	@$(MAKE) cli PROFILE=ci
	$(PYTEST) tests/outside -k '$(OUTSIDE_SLOW)'
	$(TARGET)/test-python/bin/python -B bench/on_stores.py $(if $(BEFORE),--before $(BEFORE)/env/ours-py/bin/python) 2

# The events mostly wait, so several backends run at a time.
.PHONY: test-operations
test-operations: $(OUTSIDE_NEEDS) mysql-servers ## run failures and maintenance on every backend, and check the table in docs/backends.md (CELLS='etcd and slow')
	$(PYTEST) -n 5 tests/operations $(if $(CELLS),-k '$(CELLS)')

.PHONY: store-mutants
store-mutants: setup-curator setup-redis setup-databases testbed ## inject bugs into the database backends, and check that a test on a real server finds each
	$(MAKE) PROFILE=ci $(TARGET)/test-python/.ci
	$(TARGET)/test-python/bin/python tests/store_mutants.py
