# The documentation site.

.PHONY: docs
docs: setup-doxygen setup-java $(TARGET)/site-tools/.made ## build the documentation site into target/site
	site/build.sh

.PHONY: test-docs
test-docs: docs # the same as docs
