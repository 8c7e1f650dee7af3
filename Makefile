# quorlock: `make demo` shows it, `make test` checks a change, `make test-all` checks everything. Each installs what it needs.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

# What users get, or (ci) quick to build and with checks on.
PROFILE ?= release
PREFIX ?= /usr/local
LIBDIR ?= $(PREFIX)/lib
TARGET := target
DIST = $(TARGET)/dist/$(PROFILE)
TOOLS := $(TARGET)/tools
LOGS := $(TARGET)/test-logs
BUILT = $(or $(CARGO_TARGET_DIR),$(TARGET))/$(PROFILE)
PYTHON ?= python3

# Our packages have TLS by ring. What a Rust program gets by default takes a minute more to compile.
RING := --no-default-features

# The same for every cargo call, so that maturin's builds and ours share what they compile. Without the file maturin writes its own.
export PYO3_BUILD_EXTENSION_MODULE := 1
export PYO3_CONFIG_FILE := $(abspath bindings-python/pyo3.txt)
export CARGO_TERM_PROGRESS_WHEN := never

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' 'FNR == 1 { print "\n" substr($$0, 3) } /^[a-z0-9-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# In this order, because a rule needs the variables in its first line to be defined already.
include $(patsubst %,make/%.mk,setup packages release demo test lint test-rust \
  test-sim test-python test-node test-c test-platforms test-products docs bench)
