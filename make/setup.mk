# Installs what the other targets need: Debian packages, tools and servers.

SETUP := @tools/setup.sh build
ALL_GROUPS := redis sqlite lint tls databases iproute curator java cxx libuv cmake go php valgrind doxygen windows arm qemu musl debian gpg

.PHONY: setup
setup: ## install the Debian packages for all targets (otherwise each target installs its own)
	$(SETUP) $(ALL_GROUPS)

# The demo and the tests pass absolute paths through make and the shell. These two checks fail before anything is compiled.
REQUIRE_PLAIN_PATH = @[[ $$PWD != *[[:space:]\(\)\'\"\&\;]* ]] || { echo "$@ needs a folder without spaces, quotes or parentheses in its path: $$PWD" >&2; exit 1; }
REQUIRE_GIT = @[ -e .git ] || { echo "$@ needs a git clone. In a source archive, run make test" >&2; exit 1; }

# As a prerequisite, setup-GROUP installs one group of tools/setup.sh. It must come before the prerequisites that use it.
setup-%:
	$(SETUP) $*

# The maturin that pyproject.toml names.
$(TOOLS)/.made: bindings-python/pyproject.toml
	@echo "== maturin into $(TOOLS)"
	rm -rf $(TOOLS)
	$(PYTHON) -m venv $(TOOLS)
	$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check $$(grep -o 'maturin==[0-9.]*' $<)
	touch $@

tests/release/node_modules/.made: tests/release/package-lock.json
	cd tests/release && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
	touch $@

$(TARGET)/release-tools/.made: tests/release/requirements.txt tools/release/requirements.txt
	tools/venv.sh $(@D) -r $<
	@touch $@

bindings-node/node_modules/.made: bindings-node/package-lock.json
	@echo "== node tools into bindings-node/node_modules"
	cd bindings-node && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
	touch $@

# Compiling SQLite takes a minute, and only slow tests need it. Two parts of `make test-all` may ask for it concurrently.
bindings-node/node_modules/.compiled: bindings-node/node_modules/.made
	flock $< bash -c '[ $@ -nt $< ] || { (cd bindings-node && CFLAGS=-O0 CXXFLAGS=-O0 npm rebuild --loglevel=error) && touch $@; }'

$(TARGET)/site-tools/.made: site/requirements.txt site/package-lock.json
	@echo "== documentation tools into $(@D) and site/node_modules"
	tools/venv.sh $(@D) --no-compile -r $<
	cd site && npm ci --no-audit --no-fund --loglevel=error
	touch $@

# With this group, a machine without apt-get is refused before anything is installed or compiled, unless it has the programs already.
APT = $(if $(wildcard $(TARGET)/programs/.made),,apt)
$(TARGET)/programs/.made: tools/programs.sh
	@tools/setup.sh apt
	$< $(@D)
	@touch $@

.PHONY: testbed
testbed: $(TARGET)/programs/.made # build the program that starts servers for the tests
	cargo build --quiet --profile ci -p quorlock-tests --bins

.PHONY: servers
servers: setup-build $(TARGET)/servers/.made # install every tested version of Redis and Valkey into target/servers
$(TARGET)/servers/.made: tools/servers.py tools/valkey_8.sh | $(TOOLS)/.made
	@echo "== servers of other versions into $(@D)"
	rm -rf $(@D)
	$(PYTHON) $< $(@D)
	tools/valkey_8.sh $(@D)
	@touch $@

# Debian 12 and conda-forge have only versions of etcd that can admit a second holder after a leader stalls.
$(TARGET)/etcd-3.5/.made: tools/debian.sh
	$< $(@D) trixie "$$(dpkg --print-architecture)" etcd-server etcd-client
	@touch $@

# No package has the newest etcd, so it is built from its Go module, without optimization. The client of 3.5 works with it.
$(TARGET)/etcd-3.7/.made: tools/etcd/go.sum $(TARGET)/etcd-3.5/.made
	@tools/setup.sh go
	cd tools/etcd && CGO_ENABLED=0 go build -gcflags=all='-N -l' -o $(abspath $(@D))/usr/bin/etcd go.etcd.io/etcd/server/v3
	cp $(TARGET)/etcd-3.5/usr/bin/etcdctl $(@D)/usr/bin
	@touch $@

# Debian has only MariaDB. MySQL's own mysqldump has other defaults.
MYSQL_8.4 := 8.4.2
MYSQL_9 := 9.6.0
.PHONY: mysql-servers $(TARGET)/mysql-8.4 $(TARGET)/mysql-9
mysql-servers: $(TARGET)/mysql-8.4 $(TARGET)/mysql-9 # install MySQL 8.4 and 9 into target
$(TARGET)/mysql-8.4 $(TARGET)/mysql-9: $(TARGET)/mysql-%: setup-build
	tools/conda.sh $@ 'mysql-server ==$(MYSQL_$*)' $(if $(filter 9,$*),'mysql-client ==$(MYSQL_9)')
