"""The Rust API without its `#[doc(hidden)]` items: cargo-semver-checks, and what it does not compare, such as types."""

import functools
import json
import os
import re
import tomllib

import pytest

from .breaks import assert_none, assert_reported, compare, without_step
from .releases import ROOT, edit, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(7200)]

# A build folder of its own, because RUSTC_BOOTSTRAP makes cargo rebuild some dependencies.
BUILD = ROOT / "target/compatibility"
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
    """Returns the crate's rustdoc JSON, which omits the hidden items."""
    output = BUILD / "doc/quorlock.json"
    # All trees share this file, so cargo must not consider it up to date.
    output.unlink(missing_ok=True)
    # `tls` has the same API as `tls-ring`, and takes a minute longer to compile.
    selected = [name for name in features(tree) if name not in ("default", "tls")]
    command = "cargo rustdoc --quiet --locked -p quorlock --lib --no-default-features -Zunstable-options --output-format json".split()
    flags = ["--features", ",".join(selected), "--", "--document-private-items", "--cap-lints", "allow"]
    run(*command, *flags, cwd=tree, env=os.environ | {"RUSTC_BOOTSTRAP": "1", "CARGO_TARGET_DIR": str(BUILD), "CARGO_PROFILE_DEV_DEBUG": "0"})
    return json.loads(output.read_text())


def name_of(item):
    return item["name"] or item["inner"]["use"]["name"]


def reported_item(line, *crates):
    """Returns the full name of the item in a line of cargo-semver-checks, which has only a short name and a place in the source."""
    words = re.findall(r"\w+", re.sub(r"\S+\.rs:\d+", "", line))
    paths = [
        path
        for crate in crates
        for path, item in public_items(crate).items()
        if (span := item["span"]) and re.search(rf"{re.escape(span['filename'])}:{span['begin'][0]}\b", line) and path.split("::")[-1] in words
    ]
    return max(paths, key=len, default=line.strip())


def is_options(path, item, crate):
    """Programs end a literal of an options struct with `..Default::default()`, so it may gain public fields."""
    return path.endswith("Options") and any(block["trait"] and block["trait"]["path"] == "Default" for block in impls(crate, item))


def semver_breaks(old, new, folder):
    for name, crate in {"old": old, "new": new}.items():
        (folder / f"{name}.json").write_text(json.dumps(crate))
    # Between equal version numbers, the tool would have to guess which changes are allowed.
    arguments = "semver-checks --baseline-rustdoc old.json --current-rustdoc new.json --release-type minor --color never".split()
    done = run(os.environ["QUORLOCK_SEMVER_CHECKS"], *arguments, cwd=folder, check=False)
    failures = re.findall(r"^--- failure (\w+):.*?^Failed in:\n(.*?)(?:\n\n|\Z)", done.stdout, re.M | re.S)
    assert failures or done.returncode == 0, done.stdout + done.stderr
    found = [(reported_item(line, old, new), lint, line.strip()) for lint, lines in failures for line in lines.splitlines()]
    options = tuple(f"{path}::" for path, item in public_items(old).items() if is_options(path, item, old))
    return [f"{item}: {lint}: {line}" for item, lint, line in found if not (lint == "constructible_struct_adds_field" and item.startswith(options))]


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
    """Returns the type of each public function, field, constant and alias, and lists the other items and the trait implementations."""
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
        else:
            found[path] = kind
        for block in impls(crate, item):
            if block["trait"]:
                found[f"{path}: impl {show(block['trait'])} for {show(block['for'])}"] = "impl"
    return found


def breaks(release, tree, folder):
    old, new = rustdoc(release), rustdoc(tree)
    paths = public_items(old)
    removed_features = [f"quorlock/{name}: removed" for name in features(release) if name not in features(tree) and name[0] != "_"]
    return semver_breaks(old, new, folder) + compare(signatures(old, paths), signatures(new, paths)) + removed_features


def new_exhaustive_types(release, tree):
    old, crate = public_items(rustdoc(release)), rustdoc(tree)
    items = public_items(crate)
    released_ids = {item["id"] for path, item in items.items() if path in old}

    def is_closed(path, item):
        has_public_fields = "struct" in item["inner"] and any("struct_field" in child["inner"] for child in children(crate, item))
        return ("enum" in item["inner"] or has_public_fields) and "non_exhaustive" not in item["attrs"] and not is_options(path, item, crate)

    return [f"{path} must be #[non_exhaustive]" for path, item in items.items() if item["id"] not in released_ids and is_closed(path, item)]


def test_released_api_is_unchanged(release, steps, tmp_path):
    assert_none(without_step(breaks(release, ROOT, tmp_path), steps))


def test_new_enums_and_structs_with_public_fields_can_grow(release):
    assert new_exhaustive_types(release, ROOT) == []


def test_breaks_are_reported_but_not_hidden_items_or_new_options(release, tree):
    source = tree / "core/src"
    # rustdoc does not type-check function bodies, so the callers can stay as they are.
    edit(source.parent / "Cargo.toml", ('default = ["tls"]', ""))
    edit(
        source / "options/mod.rs",
        ("pub struct LockOptions {", "pub struct LockOptions { pub priority: u8,"),
        ("pub struct ClientOptions {", "pub struct ClientOptions { secret: u8,"),
        ("pub enum Wait {", "pub enum Wait { Never,"),
        ("impl From<Duration> for Wait", "#[cfg(any())] impl From<Duration> for Wait"),
    )
    edit(source / "bridge.rs", ("pub fn keep_until_exit(", "pub(crate) fn keep_until_exit("), ("(signal: i32)", "(signal: i64)"))
    edit(source / "lease/handle/loss.rs", ("pub async fn wait_lost(", "pub(crate) async fn wait_lost("))
    edit(source / "primitives/semaphore.rs", ("pub fn permits(", "pub(crate) fn permits("))
    edit(source / "primitives/lock.rs", ("pub fn name(&self)", "pub fn name(&self, _full: bool)"))
    edit(source / "error/mod.rs", ("pub struct ServerReport {", "pub struct ServerReport { pub added: u8,"))
    edit(source / "error/mod.rs", ("pub cause: String", "pub cause: Box<str>"))
    new_types = "pub enum NewEnum { A } pub struct NewStruct { pub a: u8 } #[non_exhaustive] pub enum Open { A } pub struct Opaque(u8);"
    new_types += "#[derive(Default)] pub struct NewOptions { pub a: u8 } #[doc(hidden)] pub enum Hidden { A }"
    edit(source / "lib.rs", ("pub mod limits;", f"pub mod limits; {new_types}"))
    edit(source / "lib.rs", ("pub use primitives::leader_watch", "#[doc(hidden)] pub use primitives::leader_watch"))
    expected = [
        "quorlock::ClientOptions: constructible_struct_adds_private_field",
        "quorlock::ServerReport::added: constructible_struct_adds_field",
        "quorlock::ServerReport::cause: changed from `String` to `Box<str>`",
        "quorlock::Wait::Never: enum_variant_added",
        "quorlock::Wait: impl From<Duration> for Wait: removed",
        "quorlock::Semaphore::permits: inherent_method_missing",
        "quorlock::Semaphore::permits: removed",
        "quorlock::Lock::name: method_parameter_count_changed",
        "quorlock::Lock::name: changed",
        "quorlock/default: removed",
    ]
    found = breaks(release, tree, tree)
    assert_reported(found, "quorlock::LeaderWatch: struct_missing", "quorlock::LeaderWatch: removed")
    found = without_step(found, ["Name the type `quorlock::LeaderWatch`"])
    assert_reported(found, *expected)
    assert len(found) == len(expected), found
    assert without_step(found, [f"Use `{message.partition(': ')[0]}`" for message in expected]) == []
    assert sorted(new_exhaustive_types(release, tree)) == [f"quorlock::{name} must be #[non_exhaustive]" for name in ["NewEnum", "NewStruct"]]
