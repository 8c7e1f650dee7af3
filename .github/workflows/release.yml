# A tag vVERSION publishes all packages of that version: see tools/release/README.md.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
# Two runs for one tag would upload the same files.
concurrency: release-${{ github.ref }}
env:
  QUORLOCK_REPOSITORY_URL: ${{ vars.QUORLOCK_REPOSITORY_URL }}
  QUORLOCK_NPM_SCOPE: ${{ vars.QUORLOCK_NPM_SCOPE }}
  QUORLOCK_MAVEN_GROUP: ${{ vars.QUORLOCK_MAVEN_GROUP }}
  QUORLOCK_MAINTAINER: ${{ vars.QUORLOCK_MAINTAINER }}
jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Check the settings
        run: |
          python3 tools/release/configure.py .
          # npm rejects a provenance statement from another repository.
          here=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY
          [ "$QUORLOCK_REPOSITORY_URL" = "$here" ] || { echo "QUORLOCK_REPOSITORY_URL is $QUORLOCK_REPOSITORY_URL, not $here"; exit 1; }

  advisories:
    needs: version
    uses: ./.github/workflows/advisories.yml

  test-all:
    needs: version
    uses: ./.github/workflows/test-all.yml

  platforms:
    needs: version
    uses: ./.github/workflows/platforms.yml

  # The wheels, and the libraries of Node.js and Java, for what Linux cannot link for.
  elsewhere:
    needs: version
    strategy:
      matrix:
        include:
          - { os: macos-26, triple: aarch64-apple-darwin }
          - { os: macos-15-intel, triple: x86_64-apple-darwin }
          - { os: windows-2025, triple: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    steps:
      - run: git config --global core.symlinks true # the licences
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: python tools/release/configure.py .
      - run: pip wheel --no-deps --wheel-dir target/packages/python ./bindings-python
      - run: cargo build --release --target ${{ matrix.triple }} -p quorlock-node -p quorlock-java
        env: # unlike Python, Node does not ship VCRUNTIME140.dll
          CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
      - uses: actions/setup-python@v6
        with: { python-version: "3.15t" }
      - name: Build the free-threaded wheel, and check that it leaves the GIL disabled
        shell: bash
        run: |
          python -m pip wheel --no-deps --wheel-dir target/packages/python ./bindings-python
          python -m pip install --pre --no-index --find-links target/packages/python quorlock
          python -W error -c "import sys, quorlock; assert not sys._is_gil_enabled()"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.triple }}
          if-no-files-found: error
          path: |
            target/packages/python/*.whl
            target/*/release/libquorlock_node.dylib
            target/*/release/quorlock_node.dll
            target/*/release/libquorlock_java.dylib
            target/*/release/quorlock_java.dll

  packages:
    needs: elsewhere
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/java
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/download-artifact@v8
        with: { pattern: "{aarch64,x86_64}-*", path: target, merge-multiple: true }
      - run: python tools/release/configure.py .
      - run: make dist-all
      - run: pip install -r tools/release/requirements.txt
      - run: python tools/release/publish.py target/packages --to tools/release/public.toml --check
      - uses: actions/upload-artifact@v7
        with: { name: packages, path: target/packages }

  # After a failure, use "Re-run failed jobs". It keeps the packages, and publish.py skips those that are published.
  publish:
    needs: [packages, test-all, platforms, advisories]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write # the archives, at the tag's release
      id-token: write # trusted publishing on PyPI, npm and crates.io
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/download-artifact@v8
        with: { name: packages, path: packages }
      - run: pip install -r tools/release/requirements.txt
      # This fails until the first version has been published by hand, which should follow Maven Central's validation. Its token lasts 30 minutes.
      - uses: rust-lang/crates-io-auth-action@v1
        id: crates
        continue-on-error: true
      - run: python tools/release/publish.py packages --to tools/release/public.toml
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.crates.outputs.token }}
          GH_TOKEN: ${{ github.token }}
          MAVEN_CENTRAL_TOKEN: ${{ secrets.MAVEN_CENTRAL_TOKEN }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}
