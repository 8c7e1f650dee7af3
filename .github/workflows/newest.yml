# The quick tests of the Python and Node.js packages, on the newest Python, Node.js, redis-py, ioredis and SQLAlchemy: weekly, and on request.
name: newest
on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  newest:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: actions/setup-node@v5
        with: { node-version: latest }
      - uses: actions/setup-python@v6
        with: { python-version: "3.x", check-latest: true }
      # All Python packages lose their pins, because an older release may have no wheel for this Python.
      - run: sed -i 's/==.*//' bindings-python/requirements-*.txt tests/requirements.txt
      - run: npm install --prefix bindings-node --package-lock-only --ignore-scripts --save-dev ioredis@latest
      - run: make --keep-going test-python-fast test-node-fast test-backends-fast
