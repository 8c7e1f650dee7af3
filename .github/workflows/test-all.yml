# Every check: nightly, on request, and before a release (release.yml calls this workflow).
# The parts of `make test-all` are divided among several jobs, so that "Re-run failed jobs" repeats only the job of a failed part.
name: test-all
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  matrix:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: |
          parts=$(make parts-matrix)
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  test-all:
    needs: matrix
    strategy:
      fail-fast: false
      matrix:
        parts: ${{ fromJSON(needs.matrix.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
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
      - if: contains(matrix.parts, 'operations') # The partitions run in user namespaces, which Ubuntu restricts.
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make test-parts PARTS='${{ matrix.parts }}'
