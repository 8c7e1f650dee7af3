# The runners' own Rust changes without a commit, and a new clippy lint would stop a release.
# A rust-toolchain.toml would make everyone who builds from source download this version.
name: rust
description: Installs the Rust version that quorlock is tested and released with. The builds add their own targets.
runs:
  using: composite
  steps:
    - shell: bash
      env: { VERSION: 1.100.1 }
      run: |
        rustup toolchain install "$VERSION" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$VERSION"
