"""Prints LICENSE-THIRD-PARTY: the licences of everything that is linked into a binary package. `make notices` updates the file."""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
BINARIES = ("quorlock-python", "quorlock-node", "quorlock-c", "quorlock-java", "quorlock-cli")
LICENCE_FILE = re.compile(r"(licen[sc]e|copying|copyright|notice|unlicense)(?!.*\.rs$)", re.IGNORECASE)
RULE = "=" * 100
INTRODUCTION = """\
Third-party software in quorlock's binary packages

This file covers the wheels, the npm packages, the jar, the C library and the command, on all platforms. Each contains a subset of
these components. tools/notices.py generates it from Cargo.lock.
"""

Crate = dict[str, Any]


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], cwd=ROOT, text=True, stdout=subprocess.PIPE, check=True).stdout


def linked_crates() -> set[tuple[str, str]]:
    """Return names and versions. Build scripts and macros run only in the compiler, so they are left out."""
    targets = tomllib.loads((ROOT / "tools/release/public.toml").read_text())["targets"]
    selection = [*(f"--package={name}" for name in BINARIES), *(f"--target={target}" for target in targets)]
    tree = cargo("tree", "--edges=normal,no-proc-macro", "--prefix=none", *selection)
    return set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))


def mit_licence(holders: str) -> str:
    ours = (ROOT / "LICENSE-MIT").read_text()
    return f"Copyright (c) {holders}\n\n{ours[ours.index('Permission is hereby granted') :]}"


def licence_texts(crate: Crate) -> list[str]:
    """Return the crate's licence files, including those of code that it has copied from elsewhere."""
    folder = Path(crate["manifest_path"]).parent
    files = sorted(path for path in folder.rglob("*") if path.is_file() and LICENCE_FILE.match(path.name))
    if files:
        return [path.read_text(encoding="utf-8") for path in files]
    if "MIT" not in (crate["license"] or "").split(" OR "):
        sys.exit(f"{crate['name']} {crate['version']} has no licence file, and its licence {crate['license']!r} does not offer MIT")
    return [mit_licence(f"the authors of {crate['name']}")]


def lua_licence(crates: list[Crate]) -> str:
    """Lua is compiled by a build script, so it is linked although cargo does not list it."""
    [source] = [Path(crate["manifest_path"]).parent for crate in crates if crate["name"] == "lua-src"]
    [header] = source.glob("lua-5.1.*/lua.h")
    comment = header.read_text().partition("* Copyright (C)")[2].partition("\n***")[0]
    return "Copyright (C)" + re.sub(r"^\* ?", "", comment, flags=re.MULTILINE)


def main() -> None:
    crates: list[Crate] = json.loads(cargo("metadata", "--format-version=1"))["packages"]
    linked = linked_crates()
    components = [
        ("The Rust standard library", "MIT OR Apache-2.0", [mit_licence("The Rust Project Contributors")]),
        ("Lua 5.1", "MIT", [lua_licence(crates)]),
    ]
    for crate in sorted(crates, key=lambda crate: (crate["name"], crate["version"])):
        if crate["source"] and (crate["name"], crate["version"]) in linked:
            components.append((f"{crate['name']} {crate['version']}", crate["license"], licence_texts(crate)))

    # Texts that differ only in white space are printed once.
    users: dict[str, tuple[str, list[str]]] = {}
    print(INTRODUCTION)
    for name, licence, texts in components:
        print(f"{name}: {licence}")
        for text in texts:
            users.setdefault(" ".join(text.split()), (text, []))[1].append(name)
    for text, names in users.values():
        print(f"\n{RULE}", *dict.fromkeys(names), RULE, "", *(line.rstrip() for line in text.strip("\n").splitlines()), sep="\n")


main()
