# What every change needs: the same as `make ci` on a developer's machine.
name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: { fetch-depth: 0 } # tests/compatibility reads the last release from the history
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/c
      - uses: ./.github/actions/java
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: bash .ci/run
