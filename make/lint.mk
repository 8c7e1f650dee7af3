# Formatting, linters, type checks and the project's own rules.

.PHONY: fmt
fmt: ## format the Rust code
	cargo fmt --all

.PHONY: lint
lint: test-lint ## check formatting, clippy, ruff, oxlint, luacheck, shellcheck, types and the project rules
.PHONY: test-lint
test-lint: setup-sqlite lint-python lint-node lint-scripts # the same as lint
	$(REQUIRE_GIT)
	cargo fmt --all --check
	cargo clippy --quiet --profile ci --workspace --lib --bins --tests --examples $(RING) -- -D warnings
	$(PYTHON) tools/lint.py
	$(PYTHON) tools/layers.py
	$(PYTHON) tools/tests/layers.py
	$(PYTHON) tools/circles.py
	$(PYTHON) tools/statics.py
	$(PYTHON) tests/sim/mutants.py --check
	cargo tree -p quorlock -e normal --prefix none | awk '/^ring /{ ring = 1 } /^aws-lc-rs /{ aws = 1 } END { exit ring || !aws }'

LINTERS := $(TARGET)/lint-tools/bin
$(TARGET)/lint-tools/.made: tools/requirements-lint.txt
	@echo "== Python linters into $(@D)"
	tools/venv.sh $(@D) --no-compile -r $<
	@touch $@

# mypy gets the files that ruff lints, except tests and the package, which its own test checks as installed.
.PHONY: lint-python
lint-python: setup-build $(TARGET)/lint-tools/.made # lint and type-check the Python
	$(LINTERS)/ruff check --quiet
	$(LINTERS)/ruff check --show-files | sed 's|^$(CURDIR)/||' | grep -vE '(^|/)tests/|^bindings-python/python/' | xargs $(LINTERS)/mypy

.PHONY: lint-node
lint-node: bindings-node/node_modules/.made # lint and type-check the JavaScript
	cd bindings-node && npm run --silent lint

.PHONY: lint-scripts
lint-scripts: setup-lint # lint the Lua and shell scripts that are newer than their linters
	$(REQUIRE_GIT)
	$(PYTHON) tools/lint_scripts.py
	$(PYTHON) tools/tests/script_linters.py

.PHONY: test-workflows
test-workflows: setup-build # check the GitHub workflows with actionlint
	tools/conda.sh $(TARGET)/actionlint 'actionlint ==1.7.12' shellcheck
	for file in .github/workflows/*.yml; do \
	  PATH=$(abspath $(TARGET))/actionlint/bin:$$PATH actionlint $$file; echo "ok $$file"; \
	done

CARGO_DENY := $(TARGET)/cargo-deny/bin/cargo-deny --locked
.PHONY: $(TARGET)/cargo-deny
$(TARGET)/cargo-deny: setup-build
	tools/conda.sh $@ 'cargo-deny ==0.19.0'

.PHONY: test-dependencies advisories notices
test-dependencies: $(TARGET)/cargo-deny # check the licences, bans and sources of the Rust dependencies, and LICENSE-THIRD-PARTY
	for check in licenses bans sources; do $(CARGO_DENY) check $$check; echo "ok cargo deny check $$check"; done
	$(PYTHON) tools/notices.py | cmp - LICENSE-THIRD-PARTY || { echo "LICENSE-THIRD-PARTY is out of date: run make notices"; exit 1; }
	@echo "ok LICENSE-THIRD-PARTY"

# This is not in `make test-all`, because it needs GitHub, and its result changes without a commit.
advisories: $(TARGET)/cargo-deny # look up the Rust dependencies in the RustSec advisory database
	$(CARGO_DENY) check advisories

notices: # regenerate LICENSE-THIRD-PARTY
	@mkdir -p $(TARGET)
	$(PYTHON) tools/notices.py >$(TARGET)/LICENSE-THIRD-PARTY
	mv $(TARGET)/LICENSE-THIRD-PARTY .
