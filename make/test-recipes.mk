# The server and worker recipes of the manual, on their real hosts.

RECIPE_LIBRARIES := $(TARGET)/recipes

# Where the crates are that the Rust recipes link. The flags are those of tests/manual/test.py, so that both share one build.
$(RECIPE_LIBRARIES)/cargo.json: $(CORE) examples/rust/Cargo.toml
	@mkdir -p $(@D)
	cargo build --profile ci -p quorlock-examples -p workspace-hack --lib --message-format=json-render-diagnostics >$@

$(RECIPE_LIBRARIES)/jars/.$(PROFILE): $(DIST)/.jar tests/manual/recipes/pom.xml
	@rm -rf $(@D)
	mvn --batch-mode --quiet -f tests/manual/recipes/pom.xml dependency:copy-dependencies -DoutputDirectory=$(abspath $(@D))
	cp $(DIST)/*.jar $(@D)
	@touch $@

$(RECIPE_LIBRARIES)/python/.made: tests/manual/recipes/requirements.txt | $(TOOLS)/.made
	@rm -rf $(@D)
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target $(@D) -r $<
	@touch $@

# The events mostly wait, so several recipes run at a time. Without bytecode files, every process would compile its framework.
.PHONY: test-recipes
test-recipes: setup-java setup-sqlite setup-databases $(PYTEST_NEEDS) $(TARGET)/integrations/.$(PROFILE) $(BUILT)/libquorlock.so $(RECIPE_LIBRARIES)/cargo.json $(RECIPE_LIBRARIES)/jars/.$(PROFILE) $(RECIPE_LIBRARIES)/python/.made # take every server and worker recipe of the manual through its events (RECIPES='fastapi or express')
	PROFILE=$(PROFILE) PYTHONDONTWRITEBYTECODE= $(PYTEST) -n 6 tests/manual/recipes $(if $(RECIPES),-k '$(RECIPES)')
