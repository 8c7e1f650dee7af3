# Checks that programs written for the last release keep working.

# Compiled without optimization, which its own dev profile would apply to all dependencies.
SEMVER_CHECKS_VERSION := 0.51.0
SEMVER_CHECKS := $(TARGET)/cargo-semver-checks-$(SEMVER_CHECKS_VERSION)/bin/cargo-semver-checks
$(SEMVER_CHECKS): | setup-build
	env -u CARGO_TARGET_DIR cargo install --quiet --locked --debug --root $(dir $(@D)) cargo-semver-checks@$(SEMVER_CHECKS_VERSION) \
	  --config profile.dev.debug=false --config profile.dev.incremental=false --config 'profile.dev.package."*".opt-level=0'

$(TARGET)/japicmp/.made: tests/compatibility/pom.xml | setup-java
	rm -rf $(@D)
	mvn --batch-mode --quiet -f $< org.apache.maven.plugins:maven-dependency-plugin:3.9.0:copy-dependencies -DoutputDirectory=$(abspath $(@D))
	@touch $@

COMPATIBILITY_NEEDS := setup-cxx $(TARGET)/test-python/.$(PROFILE) $(BUILT)/libquorlock.so npm bindings-node/node_modules/.made
COMPATIBILITY := QUORLOCK_BUILT=$(BUILT) $(TARGET)/test-python/bin/python -m pytest -q --ignore tests/compatibility/mixed_versions
RUST_API := tests/compatibility/test_rust.py

.PHONY: test-compatibility test-compatibility-fast test-compatibility-slow test-compatibility-rust
test-compatibility: test-compatibility-fast test-compatibility-slow test-compatibility-rust # compare every public interface with the last release

test-compatibility-fast: $(COMPATIBILITY_NEEDS) # the part of test-compatibility that is in `make ci`
	$(COMPATIBILITY) tests/compatibility -m 'not slow'

test-compatibility-slow: $(COMPATIBILITY_NEEDS) $(TARGET)/japicmp/.made # the rest of test-compatibility, except Rust
	$(COMPATIBILITY) tests/compatibility -m slow --ignore $(RUST_API)

# This needs no package of quorlock, so it has its own pytest and can run in an idle lane.
$(TARGET)/rust-api-tools/.made: bindings-python/requirements-test.txt
	tools/venv.sh $(@D) --no-compile $$(grep -E '^pytest(-timeout)?==' $<)
	@touch $@

test-compatibility-rust: setup-build $(SEMVER_CHECKS) $(TARGET)/rust-api-tools/.made # compare the Rust API with the last release
	QUORLOCK_SEMVER_CHECKS=$(abspath $(SEMVER_CHECKS)) $(TARGET)/rust-api-tools/bin/pytest -q -o addopts= -p no:cacheprovider $(RUST_API)
