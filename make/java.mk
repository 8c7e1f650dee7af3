# The Java package and its tests. Only these targets need Maven.

MAVEN := mvn --batch-mode -Dorg.slf4j.simpleLogger.defaultLogLevel=warn --no-transfer-progress -f bindings-java/pom.xml
NATIVES = $(TARGET)/java/natives/$(PROFILE)
JAVA_SOURCES := $(shell find bindings-java -type f -not -path '*/src/test/*')

.PHONY: jar
jar: setup-java $(DIST)/.jar ## build the jars into target/dist/PROFILE, and install them in the local Maven repository
$(DIST)/.jar: $(CORE) $(JAVA_SOURCES)
	@echo "== jars ($(PROFILE))"
	cargo build --profile $(PROFILE) -p quorlock-java
	bindings-java/add_native.sh $(TRIPLE) $(BUILT) $(NATIVES)
	rm -rf $(TARGET)/java/build/quorlock/classes/quorlock/native
	$(MAVEN) -Dquorlock.profile=$(PROFILE) -Dmaven.test.skip install
	@mkdir -p $(DIST) && cp $(TARGET)/java/build/*/quorlock*.jar $(DIST)
	@touch $@

.PHONY: lint-java
lint-java: setup-java ## lint the Java with Error Prone and NullAway, and check its Javadoc
	$(MAVEN) -Plint test-compile
