# quorlock: `make demo` shows it, `make test` tests it, `make ci` checks a change, `make test-all` checks everything. Each installs what it needs.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

# The cargo profile: `release` is what users get, and `ci` builds faster and has debug assertions.
# It is `ci` if every goal is a suite, so that `make install test-c` cannot install an unoptimized library.
ifeq ($(filter-out test-%,$(or $(MAKECMDGOALS),help)),)
export PROFILE ?= ci
endif
PROFILE ?= release
PREFIX ?= /usr/local
LIBDIR ?= $(PREFIX)/lib
TARGET := target
DIST = $(TARGET)/dist/$(PROFILE)
TOOLS := $(TARGET)/tools
LOGS := $(TARGET)/test-logs
BUILT = $(or $(CARGO_TARGET_DIR),$(TARGET))/$(PROFILE)
PYTHON ?= python3
# macOS has GNU Make 3.81, bash 3.2 and BSD's tools. The README's commands must work with those: see `make test-first-run`.
MACOS := $(filter Darwin,$(shell uname))

# The packages use ring for TLS. The crate's default, aws-lc-rs, takes a minute longer to compile.
RING := --no-default-features

# Set for every cargo call, so that maturin and cargo share their build artifacts. Otherwise maturin writes its own config file.
export PYO3_BUILD_EXTENSION_MODULE := 1
export PYO3_CONFIG_FILE := $(abspath bindings-python/pyo3.txt)
export CARGO_TERM_PROGRESS_WHEN := never
# Container images often set this. The tests start hundreds of interpreters, and each would compile its imports again.
unexport PYTHONDONTWRITEBYTECODE

# What `make help` lists: a heading, then its targets. Each has a description after `##`.
HELP := Try: demo demo-fencing shop \
  Build: wheel wheel-free-threaded npm jar clib cli install dist linux npm-packages command-archive dist-all docs \
  Test: check test ci test-all test-parts sim setup \
  Edit: fmt lint header \
  Measure: bench bench-features bench-release

.PHONY: help
help:
	@awk -F ':.*## ' -v help='$(HELP)' ' \
	  /^[a-z0-9-]+:.*## / { description[$$1] = $$2 } \
	  END { n = split(help, words, " "); for (i = 1; i <= n; i++) if (words[i] ~ /:/) print words[i]; else printf "  make %-20s %s\n", words[i], description[words[i]] } \
	' $(MAKEFILE_LIST)
	@echo "tests/README.md names the single suites, such as test-python, and bench/README.md the other benchmarks."

# In this order, because a rule needs the variables in its first line to be defined already.
include $(patsubst %,make/%.mk,setup packages release demo test lint test-rust \
  test-sim test-python test-node test-c java test-platforms test-products test-recipes test-compatibility docs bench)
