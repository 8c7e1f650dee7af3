# The Java package and its tests. They need Maven, so `make demo` and `make test` must not depend on them.

MAVEN := mvn --batch-mode --no-transfer-progress -f bindings-java/pom.xml
QUIET_MAVEN := $(MAVEN) -Dorg.slf4j.simpleLogger.defaultLogLevel=warn
JAVA_BUILD := $(TARGET)/java/build
JAVA_SOURCES := $(call stamped,bindings-java,$(shell find bindings-java ! -path '*/src/test/*' $(PRINT_FILES)))
JAVA_NATIVES = $(TARGET)/java/natives/$(PROFILE)

define build_java_native
cargo build --profile $(PROFILE) -p quorlock-java
bindings-java/add_native.sh $(TRIPLE) $(BUILT) $(JAVA_NATIVES)
endef

# Maven would keep the libraries of an earlier build.
REMOVE_OLD_JARS := rm -rf $(JAVA_BUILD)/quorlock/classes/quorlock/native $(JAVA_BUILD)/*/*.jar

# Packs the native libraries in the folder $(1), runs the Maven phase $(3), and copies the jars to $(2).
define pack_jars
$(REMOVE_OLD_JARS)
$(QUIET_MAVEN) -Dquorlock.natives=$(abspath $(1)) compile javadoc:jar $(3)
@mkdir -p $(2) && cp $(JAVA_BUILD)/*/*.jar $(2)
endef

# Every installation rewrites this file. If it is newer than ours, the repository has the jars of another profile or checkout.
LAST_INSTALLATION := $(wildcard $(HOME)/.m2/repository/quorlock/quorlock/maven-metadata-local.xml)

.PHONY: jar setup-jar
setup-jar: # install and check only what the jars need
	@tools/setup.sh compilers rust java
	@tools/setup.sh maven # separately, because the line above may install it

jar: setup-jar $(DIST)/.jar ## build the jars into target/dist/PROFILE, and install them in the local Maven repository
$(DIST)/.jar: $(CORE) $(JAVA_SOURCES) $(LAST_INSTALLATION)
	@echo "== jars ($(PROFILE))"
	$(build_java_native)
	$(call pack_jars,$(JAVA_NATIVES),$(DIST),install)
	@touch $@

# This includes the libraries that were built on other machines.
.PHONY: java-packages
java-packages: setup-java # pack the jars, sources and POMs, with the libraries of the platforms that `make linux` has built
	rm -rf $(TARGET)/java/natives/all
	cd $(or $(CARGO_TARGET_DIR),$(TARGET)) && for triple in $$(ls -d *-*-*/$(PROFILE)/*quorlock_java.* | cut -d / -f 1 | uniq); do \
	  $(CURDIR)/bindings-java/add_native.sh $$triple $$triple/$(PROFILE) $(abspath $(TARGET))/java/natives/all; \
	done
	$(call pack_jars,$(TARGET)/java/natives/all,$(PACKAGES)/java,source:jar-no-fork package)
	cp bindings-java/pom.xml $(PACKAGES)/java/quorlock-parent-$(VERSION).pom
	for module in $(notdir $(wildcard bindings-java/quorlock*)); do cp bindings-java/$$module/pom.xml $(PACKAGES)/java/$$module-$(VERSION).pom; done

.PHONY: lint-java test-java-lint
lint-java: test-java-lint # lint the Java package with clippy, Error Prone and NullAway
	cargo clippy --quiet --profile ci -p quorlock-java -- -D warnings

test-java-lint: setup-java # the part of lint-java that `make lint` lacks
	$(QUIET_MAVEN) --fail-at-end -Plint,tests test-compile
	@echo; echo "ok Error Prone and NullAway" # Maven does not end its last line

.PHONY: shop
shop: ## sell 100 items to 1,000 buyers from two Spring Boot instances, while one freezes and Redis loses its keys (UNFENCED=1)
	@$(MAKE) shop-run PROFILE=$(QUICK)

.PHONY: shop-run
shop-run: setup-redis setup-databases testbed jar # run the shop with the jars of PROFILE
	mvn --batch-mode --quiet -f examples/shop/pom.xml package
	$(PYTHON) examples/shop/sale.py $(TARGET)/shop/shop.jar $(or $(CARGO_TARGET_DIR),$(TARGET))/ci/quorlock-testbed $(if $(UNFENCED),--unfenced)

# One run of Maven packs the jars and tests them. It writes no Javadoc and installs nothing.
.PHONY: test-java-fast
test-java-fast: setup-java setup-redis setup-tls setup-databases testbed # run the tests of the jar and the starter that have no @Tag("slow")
	$(build_java_native)
	$(REMOVE_OLD_JARS)
	$(MAVEN) --fail-at-end -Dquorlock.natives=$(abspath $(JAVA_NATIVES)) -DexcludedGroups=slow -Ptests -pl tests,starter-tests --also-make package

# The tests run on the installed jars, as users' programs do.
JAVA_TESTS = $(MAVEN) --fail-at-end test
.PHONY: test-java
test-java: setup-redis setup-tls setup-databases testbed jar lint-java $(TARGET)/mysql-9 # lint and test the Java package and its modules
	$(JAVA_TESTS) -Ptests -pl testbed,tests,conformance,adapter-tests,starter-tests,data-source-tests,kotlin-tests,reactive-tests
	$(JAVA_TESTS) -Ptests,boot-3 -pl testbed,starter-tests
	$(MAKE) shop-run
