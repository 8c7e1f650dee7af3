# The tests of the Node.js package.

# The scenarios take five minutes on a busy machine.
NODE_TESTS := cd bindings-node && node --test --test-timeout=900000 --test-concurrency=3

# Slow test files go into tests/slow. These three must stay where they are.
NODE_SLOW_OLDER := tests/atomic.test.js tests/process.test.js tests/sql.test.js
# These have upper bounds on real time.
NODE_TIMING := tests/lock.test.js tests/quorum.test.js tests/shutdown.test.js tests/uses.test.js
NODE_FAST := $(filter-out $(NODE_SLOW_OLDER) $(NODE_TIMING),$(subst bindings-node/,,$(wildcard bindings-node/tests/*.test.js)))

.PHONY: test-node test-node-fast test-node-timing test-node-slow
test-node: lint-node test-node-fast test-node-timing test-node-slow # run the Node.js tests and type checks

test-node-fast: setup-redis setup-tls npm testbed bindings-node/node_modules/.made # the part of test-node that is in `make test`
	export CONCURRENT_SCENARIOS=4; $(NODE_TESTS) $(NODE_FAST)

test-node-timing: setup-redis setup-tls npm testbed bindings-node/node_modules/.made # the part of test-node that is in test-timing
	$(NODE_TESTS) $(NODE_TIMING)

test-node-slow: setup-redis setup-tls setup-databases setup-cxx npm testbed bindings-node/node_modules/.compiled # the rest of test-node
	$(NODE_TESTS) tests/slow/*.test.js $(NODE_SLOW_OLDER)
