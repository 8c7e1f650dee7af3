# Publishes the documentation site on GitHub Pages.
name: site
on:
  push:
    branches: [main]
permissions:
  contents: read
  pages: write
  id-token: write
concurrency: site
jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/java
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: make docs
      - uses: actions/upload-pages-artifact@v5
        with: { path: target/site }
      - id: deployment
        uses: actions/deploy-pages@v5
