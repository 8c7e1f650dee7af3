# A tag vVERSION publishes all packages of that version: see CONTRIBUTING.md.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  version:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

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
          - { os: macos-latest, triple: aarch64-apple-darwin }
          - { os: macos-15-intel, triple: x86_64-apple-darwin }
          - { os: windows-latest, triple: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    steps:
      - run: git config --global core.symlinks true # the licences
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.11" }
      - run: pip wheel --no-deps --wheel-dir target/packages/python ./bindings-python
      - run: cargo build --release --target ${{ matrix.triple }} -p quorlock-node -p quorlock-java
        env: # unlike Python, Node does not ship VCRUNTIME140.dll
          CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
      - uses: actions/setup-python@v6
        with: { python-version: "3.14t" }
      - name: Build the free-threaded wheel, and check that it leaves the GIL disabled
        shell: bash
        run: |
          python -m pip wheel --no-deps --wheel-dir target/packages/python ./bindings-python
          python -m pip install --no-index --find-links target/packages/python quorlock
          python -W error -c "import sys, quorlock; assert not sys._is_gil_enabled()"
      - uses: actions/upload-artifact@v4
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
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with: { node-version: 20 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.11" }
      - uses: actions/download-artifact@v5
        with: { pattern: "{aarch64,x86_64}-*", path: target, merge-multiple: true }
      - run: make dist-all
      - uses: actions/upload-artifact@v4
        with: { name: packages, path: target/packages }

  publish:
    needs: [packages, test-all, platforms]
    runs-on: ubuntu-latest
    environment: release
    permissions:
      contents: write # the archives, at the tag's release
      id-token: write # trusted publishing: no registry's token is kept here
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with: { node-version: 24, registry-url: "https://registry.npmjs.org" }
      - uses: actions/download-artifact@v5
        with: { name: packages, path: packages }
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { packages-dir: packages/python }
      # The package that names the others comes last.
      - run: for package in ./packages/npm/quorlock-{[a-z],[0-9]}*.tgz; do npm publish "$package"; done
      - uses: rust-lang/crates-io-auth-action@v1
        id: crates
      - run: cargo publish -p quorlock
        env: { CARGO_REGISTRY_TOKEN: "${{ steps.crates.outputs.token }}" }
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes packages/c/* packages/java/*
        env: { GH_TOKEN: "${{ github.token }}" }
