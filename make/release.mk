# Builds the packages to publish, for every Linux target.

PACKAGES := $(TARGET)/packages
HOST_TRIPLE = $(shell rustc --print host-tuple)
TRIPLE ?= $(HOST_TRIPLE)
LINUX := x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu x86_64-unknown-linux-musl aarch64-unknown-linux-musl
GNU = $(findstring gnu,$(TRIPLE))
# If this is empty, `make linux` skips the wheel for Python 3.15t.
FREE_THREADED ?= 1

linux sources npm-packages java-packages command-archive checksums: | $(PACKAGES)/.version-$(VERSION)

# zig provides the linker and the C library for every Linux target. The version of cargo-zigbuild is the one that maturin embeds.
# Two parts of `make test-all` may ask for it, or for a Rust target, concurrently.
$(TOOLS)/.zig: $(TOOLS)/.made
	@echo "== zig into $(TOOLS)"
	flock $(TOOLS) $(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check cargo-zigbuild==0.24.0 ziglang==0.17.1
	touch $@

# This names the same linker as maturin does, so that neither compiles anything again after the other.
ZIGBUILD := env PATH="$(abspath $(TOOLS))/bin:$$PATH" CARGO_BIN_EXE_cargo-zigbuild=$(abspath $(TOOLS))/bin/maturin cargo-zigbuild
add_target = @! command -v rustup >/dev/null || flock $(TOOLS) rustup --quiet target add $(1)

# Profile-guided optimization. A profile suits only the target that recorded it, so the other targets get none.
PGO_PROFILE := $(TARGET)/pgo/quorlock.profdata
$(PGO_PROFILE): $(CORE) $(NODE_SOURCES) $(call sources,bindings-python) | setup-redis
	$(REQUIRE_GIT)
	tools/release/train.sh $@

.PHONY: linux-pgo
linux-pgo: $(PGO_PROFILE) # like `make linux` for this machine, with profile-guided optimization
	RUSTFLAGS=-Cprofile-use=$(abspath $<) $(MAKE) linux PROFILE=release TRIPLE=$(HOST_TRIPLE)

# The oldest glibc that Rust supports is 2.17, and pip calls it manylinux2014.
.PHONY: linux
linux: $(TOOLS)/.zig ## cross-compile the wheel, C archive, Node.js addon and Java library: make linux TRIPLE=aarch64-unknown-linux-musl
	@echo "== $(TRIPLE)"
	$(call add_target,$(TRIPLE))
	export PATH=$(abspath $(TOOLS))/bin:$$PATH && \
	maturin build --quiet --profile $(PROFILE) $(CARGO_FLAGS) --zig --target $(TRIPLE) --compatibility $(if $(GNU),manylinux2014,musllinux_1_2) \
	  --manifest-path bindings-python/Cargo.toml --out $(PACKAGES)/python && \
	$(ZIGBUILD) zigbuild --quiet --profile $(PROFILE) $(CARGO_FLAGS) \
	  --target $(TRIPLE)$(if $(GNU),.2.17) -p quorlock-node -p quorlock-c -p quorlock-java
	bindings-c/archive.sh $(TRIPLE) $(or $(CARGO_TARGET_DIR),$(TARGET))/$(TRIPLE)/$(PROFILE) $(PACKAGES)/c
	$(if $(FREE_THREADED),PATH=$(abspath $(TOOLS))/bin:$$PATH $(FREE_THREADED_BUILD) --quiet --profile $(PROFILE) $(CARGO_FLAGS) \
	  --zig --target $(TRIPLE) --compatibility $(if $(GNU),manylinux2014,musllinux_1_2) \
	  --manifest-path bindings-python/Cargo.toml --out $(PACKAGES)/python)

.PHONY: sources
sources: $(TOOLS)/.made # build the source packages: sdist and crate
	$(TOOLS)/bin/maturin sdist --manifest-path bindings-python/Cargo.toml --out $(PACKAGES)/python
	cargo package --quiet --allow-dirty --no-verify -p quorlock
	install -D -m 644 -t $(PACKAGES)/rust $(or $(CARGO_TARGET_DIR),$(TARGET))/package/quorlock-$(VERSION).crate

# This includes the addons that were built on other machines.
.PHONY: npm-packages
npm-packages: ## pack the npm packages of the platforms that `make linux` has built
	cp LICENSE-* bindings-node
	cd bindings-node && npm pack --silent --ignore-scripts --pack-destination $(abspath $(PACKAGES))
	QUORLOCK_PROFILE=$(PROFILE) node bindings-node/platforms.js $(PACKAGES)/quorlock-$(VERSION).tgz $(PACKAGES)/npm
	rm $(PACKAGES)/quorlock-$(VERSION).tgz

# This links musl, because a static glibc crashes in the NSS modules of another version.
PROCESSOR = $(firstword $(subst -, ,$(TRIPLE)))
STATIC_TRIPLE = $(PROCESSOR)-unknown-linux-musl
.PHONY: command-archive
command-archive: $(TOOLS)/.zig ## pack the static command for any Linux with this processor, or that of TRIPLE, into target/packages
	$(call add_target,$(STATIC_TRIPLE))
	$(ZIGBUILD) rustc --quiet --profile $(PROFILE) $(CARGO_FLAGS) --target $(STATIC_TRIPLE) -p quorlock-cli --bin quorlock -- -C target-feature=+crt-static
	tools/release/command_archive.sh $(or $(CARGO_TARGET_DIR),$(TARGET))/$(STATIC_TRIPLE)/$(PROFILE)/quorlock \
	  $(TOOLS)/lib/python*/site-packages/ziglang/lib/libc/musl/COPYRIGHT $(PACKAGES)/cli/quorlock-cli-$(VERSION)-$(PROCESSOR)-linux.tar.gz

# The files are listed without their folders, as the release page has them.
.PHONY: checksums
checksums: # write SHA256SUMS for the archives and jars in target/packages
	cd $(PACKAGES) && sha256sum c/* cli/* java/*.jar | sed 's|  .*/|  |' >SHA256SUMS

.PHONY: dist
dist: setup-build wheel npm clib cli ## build all packages for this machine into target/dist/PROFILE
	bindings-c/archive.sh $(TRIPLE) $(BUILT) $(DIST)
	@cd $(DIST) && du -h --apparent-size *

.PHONY: dist-all
dist-all: setup-arm ## build the release packages for every Linux target into target/packages
	$(MAKE) linux-pgo
	for triple in $(filter-out $(HOST_TRIPLE),$(LINUX)); do $(MAKE) linux TRIPLE=$$triple; done
	for triple in $(filter %-musl,$(LINUX)); do $(MAKE) command-archive TRIPLE=$$triple; done
	$(MAKE) sources npm-packages java-packages checksums
	@cd $(PACKAGES) && du -h --apparent-size */*
