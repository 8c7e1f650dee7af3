# The tests of the Node.js package.

NODE_TESTS := cd bindings-node && node --test --test-timeout=300000 --test-concurrency=3
NODE_SLOW := $(patsubst %,tests/%.test.js,conformance_on_a_cluster conformance_on_stores atomic bundle from_redis process publish sql)

.PHONY: test-node test-node-fast test-node-slow
test-node: lint-node test-node-fast test-node-slow ## run the Node.js tests and type checks

test-node-fast: setup-redis setup-tls npm testbed bindings-node/node_modules/.made ## the part of test-node that is in `make test`
	$(NODE_TESTS) $(filter-out $(NODE_SLOW),$(subst bindings-node/,,$(wildcard bindings-node/tests/*.test.js)))

test-node-slow: setup-redis setup-tls setup-databases setup-cxx npm testbed bindings-node/node_modules/.compiled ## the rest of test-node
	$(NODE_TESTS) $(NODE_SLOW)
