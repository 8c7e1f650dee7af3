# The tests of the C library.

.PHONY: test-c test-c-fast test-c-timing test-c-slow test-c-leaks test-header
test-c: test-header test-c-fast test-c-timing test-c-slow test-c-leaks # test the C library: programs built with pkg-config, header, symbols and valgrind

test-header: setup-build # check that include/quorlock.h is what `make header` generates
	cargo test --profile ci -p quorlock-c --test header

test-c-fast: setup-redis setup-cxx setup-libuv # the part of test-c that is in `make test`
	bindings-c/test.sh fast

test-c-timing: setup-redis # the part of test-c that is in test-timing
	bindings-c/test.sh timing

test-c-slow: setup-redis setup-cxx setup-databases setup-cmake setup-go setup-php $(TARGET)/programs/.made # the slow tests of test-c
	bindings-c/test.sh slow

# Needs a core to itself: under valgrind, the first connection takes 1 s of processor time, and cycle.c allows it 2 s.
test-c-leaks: setup-redis setup-valgrind # check the C library for memory leaks with valgrind
	bindings-c/test.sh leaks
