# quorlock: `make demo` shows it, `make test` tests it, `make ci` checks a change, `make test-all` checks everything. Each installs what it needs.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

# The cargo profile: `release` is what users get, and `ci` builds faster and has debug assertions.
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

EVERYDAY := check test ci test-all test-parts lint fmt test-rust test-python test-node test-c test-java sim demo dist docs

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' -v everyday='$(EVERYDAY)' ' \
	  FNR == 1 { rest = rest "\n" substr($$0, 3) "\n" } \
	  /^[a-z0-9-]+:.*## / { line[$$1] = sprintf("  make %-24s %s\n", $$1, $$2); if (!index(" " everyday " ", " " $$1 " ")) rest = rest line[$$1] } \
	  END { print "Everyday targets. Add PROFILE=ci to one suite, or it builds with optimization for up to 15 minutes."; n = split(everyday, names, " "); for (i = 1; i <= n; i++) printf "%s", line[names[i]]; printf "%s", rest } \
	' $(MAKEFILE_LIST)

# In this order, because a rule needs the variables in its first line to be defined already.
include $(patsubst %,make/%.mk,setup packages release demo test lint test-rust \
  test-sim test-python test-node test-c java test-platforms test-products test-recipes test-compatibility docs bench)
