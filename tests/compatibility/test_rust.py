"""The Rust API, including `#[doc(hidden)]` items: cargo-semver-checks, and what it does not compare, such as types."""

import functools
import json
import os
import re
import tomllib
from copy import deepcopy

import pytest

from .releases import RELEASES, ROOT, assert_compatible, assert_reported, compare, edit, extract, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(7200)]

# A build folder of its own, because RUSTC_BOOTSTRAP makes cargo rebuild some dependencies.
BUILD = ROOT / "target/compatibility"
# What `bridge` gained after this release is unstable.
LAST_WITH_STABLE_BRIDGE = "ad2fd6ce"
SYNTAX = {
    "borrowed_ref": "&{}",
    "raw_pointer": "*{}",
    "slice": "[{}]",
    "array": "[{}]",
    "tuple": "({})",
    "impl_trait": "impl {}",
    "dyn_trait": "dyn {}",
}


def features(tree):
    return list(tomllib.loads((tree / "core/Cargo.toml").read_text())["features"])


@functools.cache
def rustdoc(tree):
    """Returns the crate's rustdoc JSON, in which nothing is hidden."""
    output = BUILD / "doc/quorlock.json"
    # All trees share this file, so cargo must not consider it up to date.
    output.unlink(missing_ok=True)
    # `tls` has the same API as `tls-ring`, and takes a minute longer to compile.
    selected = [name for name in features(tree) if name not in ("default", "tls")]
    command = "cargo rustdoc --quiet --locked -p quorlock --lib --no-default-features -Zunstable-options --output-format json".split()
    flags = ["--features", ",".join(selected), "--", "--document-private-items", "--document-hidden-items", "--cap-lints", "allow"]
    run(*command, *flags, cwd=tree, env=os.environ | {"RUSTC_BOOTSTRAP": "1", "CARGO_TARGET_DIR": str(BUILD), "CARGO_PROFILE_DEV_DEBUG": "0"})
    crate = json.loads(output.read_text())
    for item in crate["index"].values():
        item["attrs"] = [attribute for attribute in item["attrs"] if attribute != {"other": "#[doc(hidden)]"}]
    # `memory_parts` was never documented. It exposes the in-memory engine's internals to this repository's own tests.
    return without(crate, "memory_parts")


def name_of(item):
    return item["name"] or item["inner"]["use"]["name"]


def without(crate, name):
    """Returns the crate without one of its top-level items."""
    root = deepcopy(crate["index"][str(crate["root"])])
    module = root["inner"]["module"]
    module["items"] = [id for id in module["items"] if name_of(crate["index"][str(id)]) != name]
    return crate | {"index": crate["index"] | {str(crate["root"]): root}}


def semver_breaks(old, new, folder):
    for name, crate in {"old": old, "new": new}.items():
        (folder / f"{name}.json").write_text(json.dumps(crate))
    # Between equal version numbers, the tool would have to guess which changes are allowed.
    arguments = "semver-checks --baseline-rustdoc old.json --current-rustdoc new.json --release-type minor --color never".split()
    done = run(os.environ["QUORLOCK_SEMVER_CHECKS"], *arguments, cwd=folder, check=False)
    failures = re.findall(r"^--- failure (\w+):.*?^Failed in:\n(.*?)(?:\n\n|\Z)", done.stdout, re.M | re.S)
    assert failures or done.returncode == 0, done.stdout + done.stderr
    return [f"{lint}: {line.strip()}" for lint, lines in failures for line in lines.splitlines()]


def public_items(crate):
    """Returns each item that a program can name, by path."""
    found = {}

    def visit(path, item):
        [(kind, inner)] = item["inner"].items()
        if kind == "use":
            assert not inner["is_glob"], f"{path} has a glob re-export, which this check does not follow"
            if target := crate["index"].get(str(inner["id"])):
                visit(path, target)
        elif kind == "type_alias" and not inner["generics"]["params"] and (target := aliased(inner["type"])):
            visit(path, target)
        else:
            found[path] = item
            for child in children(crate, item):
                visit(f"{path}::{name_of(child)}", child)

    def aliased(target):
        path = target.get("resolved_path")
        return path and not path["args"] and crate["index"].get(str(path["id"]))

    visit("quorlock", crate["index"][str(crate["root"])])
    return found


def children(crate, item):
    """Returns the public items, fields, variants and inherent methods of an item."""
    [(kind, inner)] = item["inner"].items()
    if kind not in ("module", "struct", "enum", "variant", "trait"):
        return []
    ids = inner.get("items", []) + inner.get("variants", [])
    if isinstance(shape := inner.get("kind"), dict):
        [fields] = shape.values()
        ids += fields["fields"] if isinstance(fields, dict) else fields
    for block in impls(crate, item):
        ids += [] if block["trait"] else block["items"]
    found = [crate["index"][str(id)] for id in ids if id is not None]
    # Variants, their fields and the items of a trait have no visibility of their own.
    return [child for child in found if child["visibility"] == "public" or kind in ("variant", "trait") or "variant" in child["inner"]]


def impls(crate, item):
    [inner] = item["inner"].values()
    ids = inner.get("impls", []) + inner.get("implementations", []) if isinstance(inner, dict) else []
    blocks = [crate["index"][str(id)]["inner"]["impl"] for id in ids]
    return [block for block in blocks if not block["is_synthetic"] and not block["blanket_impl"]]


def signatures(crate, released_paths):
    """Returns the type of each public function, field, constant and alias, and lists the trait implementations."""
    items = public_items(crate)
    # A renamed type keeps the name that the release exported.
    names = {item["id"]: path.removeprefix("quorlock::") for path, item in sorted(items.items()) if path in released_paths}

    def show(node):
        if isinstance(node, list):
            return ", ".join(filter(None, map(show, node)))
        if not isinstance(node, dict):
            return "" if node in (None, "none") else str(node)
        if "id" in node:
            arguments = show(node["args"])
            return (names.get(node["id"]) or crate["paths"][str(node["id"])]["path"][-1]) + (f"<{arguments}>" if arguments else "")
        if node.get("kind", {}).get("type", {}).get("is_synthetic"):
            return ""
        if "output" in node and "is_c_variadic" in node:
            return f"({show([type for _, type in node['inputs']])}) -> {show(node['output']) or '()'}"
        parts = [key.removeprefix("is_") * value if isinstance(value, bool) else show(value) for key, value in node.items()]
        return SYNTAX.get(next(iter(node)), "{}").format(" ".join(filter(None, parts)))

    found = {}
    for path, item in items.items():
        [(kind, inner)] = item["inner"].items()
        if kind == "function":
            found[path] = "async " * inner["header"]["is_async"] + f"fn<{show(inner['generics'])}>{show(inner['sig'])}"
        elif kind == "struct_field":
            found[path] = show(inner)
        elif kind in ("constant", "assoc_const", "static", "type_alias"):
            found[path] = show(inner["type"])
        for block in impls(crate, item):
            if block["trait"]:
                found[f"impl {show(block['trait'])} for {show(block['for'])}"] = "impl"
    return found


def breaks(release, tree, folder, *, stable_bridge=True):
    old, new = rustdoc(release), rustdoc(tree)
    if not stable_bridge:
        old = without(old, "bridge")
    paths = public_items(old)
    removed_features = [f"the feature {name} was removed" for name in features(release) if name not in features(tree) and name[0] != "_"]
    return semver_breaks(old, new, folder) + compare(signatures(old, paths), signatures(new, paths)) + removed_features


def new_exhaustive_types(release, tree):
    old, crate = public_items(rustdoc(release)), without(rustdoc(tree), "bridge")
    items = public_items(crate)
    released_ids = {item["id"] for path, item in items.items() if path in old}

    def has_public_fields(item):
        return "struct" in item["inner"] and any("struct_field" in child["inner"] for child in children(crate, item))

    return [
        f"{path} must be #[non_exhaustive]"
        for path, item in items.items()
        if item["id"] not in released_ids and ("enum" in item["inner"] or has_public_fields(item)) and "non_exhaustive" not in item["attrs"]
    ]


@pytest.mark.parametrize("release", RELEASES)
def test_released_api_is_unchanged(released, release, tmp_path):
    stable_bridge = RELEASES.index(release) >= RELEASES.index(LAST_WITH_STABLE_BRIDGE)
    assert_compatible("rust", release, breaks(released(release), ROOT, tmp_path, stable_bridge=stable_bridge))


def test_new_enums_and_structs_with_public_fields_are_non_exhaustive(released):
    assert new_exhaustive_types(released("6549c9c"), ROOT) == []


def test_breaks_are_reported_and_hiding_is_allowed(released, tmp_path):
    release, source = released("6549c9c"), extract("6549c9c", tmp_path) / "core/src"
    # rustdoc does not type-check function bodies, so the callers can stay as they are.
    edit(source.parent / "Cargo.toml", ('default = ["tls"]', ""))
    edit(
        source / "options/mod.rs",
        ("pub struct LockOptions {", "pub struct LockOptions { pub priority: u8,"),
        ("pub enum Wait {", "pub enum Wait { Never,"),
        ("impl From<Duration> for Wait", "#[cfg(any())] impl From<Duration> for Wait"),
        ("pub enum Unit {", "#[deprecated] pub enum Unit {"),
    )
    edit(source / "bridge.rs", ("pub fn keep_until_exit(", "pub(crate) fn keep_until_exit("), ("(signal: i32)", "(signal: i64)"))
    edit(source / "log.rs", ("pub message: String", "pub message: Box<str>"), ("pub fn flush()", "pub fn flush(_all: bool)"))
    new_types = "pub enum NewEnum { A } pub struct NewStruct { pub a: u8 } #[non_exhaustive] pub enum Open { A } pub struct Opaque(u8);"
    edit(
        source / "lib.rs",
        ("pub mod bridge;", "#[doc(hidden)] pub mod bridge;"),
        ("pub mod log;", f"#[doc(hidden)] pub mod log; {new_types}"),
        ("pub use primitives::run_once::", "#[doc(hidden)] pub use primitives::run_once::"),
    )
    expected = [
        "constructible_struct_adds_field: field LockOptions.priority",
        "enum_variant_added: variant Wait:Never",
        "function_missing: function quorlock::bridge::keep_until_exit",
        "function_parameter_count_changed: quorlock::log::flush",
        "quorlock::bridge::keep_until_exit was removed",
        "quorlock::bridge::take_over_signal changed",
        "quorlock::log::flush changed",
        "quorlock::log::Event::message changed from `String` to `Box<str>`",
        "impl From<Duration> for Wait was removed",
        "the feature default was removed",
    ]
    found = breaks(release, tmp_path, tmp_path)
    assert_reported(found, *expected)
    assert len(found) == len(expected), found
    assert sorted(breaks(release, tmp_path, tmp_path, stable_bridge=False)) == sorted(message for message in found if "::bridge::" not in message)
    assert sorted(new_exhaustive_types(release, tmp_path)) == [f"quorlock::{name} must be #[non_exhaustive]" for name in ["NewEnum", "NewStruct"]]
