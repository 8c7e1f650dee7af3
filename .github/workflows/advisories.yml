# Looks up the Rust dependencies in the RustSec database: nightly, on request, and before a release.
name: advisories
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: make advisories
