#!/bin/bash
# Builds the documentation site into target/site, and fails on a broken link or anchor, a page in no navigation, a name without
# documentation, and a warning of any of the tools. `make docs` runs it when they are there.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=target/site-tools/bin
work=target/docs
site=target/site
rm -rf "$work" "$site"
mkdir -p "$work/c" "$work/cpp"

rustdoc() {
    local target=${CARGO_TARGET_DIR:-target}
    rm -rf "$target/doc"
    RUSTDOCFLAGS="-D warnings --html-in-header $PWD/site/rustdoc.html" \
        cargo doc --quiet --profile ci --no-deps -p quorlock --no-default-features --features tls-ring,memory
    cp -r "$target/doc" "$work/rust"
}
rustdoc &
rust=$!
trap wait EXIT

$tools/python site/stage.py "$work/pages"
doxygen site/Doxyfile
doxygen site/Doxyfile-cpp
echo "ok C header: every name is documented"
site/node_modules/.bin/typedoc --options site/typedoc.json --out "$work/pages/reference/typescript"
echo "ok TypeScript: every name is documented"
$tools/sphinx-build --fail-on-warning --keep-going --quiet --conf-dir site --doctree-dir "$work/doctrees" "$work/pages" "$site"
echo "ok Python: every name is documented"
echo "ok pages: each is in the navigation, and their links lead somewhere"
wait $rust
echo "ok Rust: the links of its reference lead somewhere"
mv "$work/rust" "$site/reference/rust"

# Maven works on a copy, because the Java tests may be using its build folder. Javadoc needs no native library.
cp -r bindings-java "$work/bindings-java"
# Javadoc cannot mix modules with the starter, which has no descriptor.
find "$work/bindings-java" -name module-info.java -delete
mvn --batch-mode --quiet -f "$work/bindings-java/pom.xml" -Dquorlock.root="$PWD/$work" compile javadoc:aggregate
mv "$work"/target/java/build/*/reports/apidocs "$site/reference/java"
echo "ok Java: the links of its reference lead somewhere"

# rustdoc and Javadoc check their own.
$tools/lychee --quiet --offline --include-fragments --no-progress --exclude-path reference/rust/ --exclude-path reference/java/ "$site"
echo "ok links: the site's own, with their anchors"
if grep -rEl --include='*.html' '<(script|img|link|iframe)[^>]* (src|href)="(https?:)?//' "$site"; then
    echo "these pages load something from other hosts" >&2
    exit 1
fi
echo "ok hosts: nothing is loaded from others"
echo "== $site/index.html"
