"""The Python API: griffe compares the package and its stubs, and mypy checks the released typing sample."""

import functools
import os
import re
import shutil
import sys

import griffe
import pytest

from .breaks import assert_none, assert_reported, compare, errors_without_step, with_source_lines, without_step
from .releases import ROOT, edit, run

SOURCES = "bindings-python/python"


@functools.cache
def load(tree):
    package = griffe.load("quorlock", search_paths=[tree / SOURCES], allow_inspection=False, resolve_aliases=True)
    drop_catch_alls(package)
    return package


def drop_catch_alls(parent):
    """`**unknown: Never` only rejects misspelled options, but griffe would conclude that it accepts a removed one."""
    for member in parent.members.values():
        if not member.is_alias:
            drop_catch_alls(member)
    if parent.is_function:
        parent.parameters = griffe.Parameters(*(parameter for parameter in parent.parameters if str(parameter.annotation) != "Never"))


def details(package):
    """Returns what griffe does not compare: error kinds, whether a method is async, and the fields that a named tuple unpacks to."""
    found = {}
    for exported in package.classes.values():
        name = exported.path
        found[name] = "class"
        for base in [exported, *exported.mro()]:
            if "NamedTuple" in map(str, base.bases):
                found[name] = ", ".join(field.name for field in base.attributes.values() if "property" not in field.labels)
        for member in exported.all_members.values():
            if member.is_public and member.is_function:
                found[f"{name}.{member.name}"] = "async def" if "async" in member.labels else "def"
            elif member.name == "kind":
                found[f"{name}.kind"] = str(member.value)
    return found


def public_path(member):
    """Returns a member's path without the private modules that define it."""
    return re.sub(r"\._[a-z]\w*(?=\.)", "", member.path)


def breaks(release, tree):
    old, new = load(release), load(tree)
    changes = griffe.find_breaking_changes(old, new)
    found = [f"{public_path(change.obj)}: {change.kind.value}: {getattr(change.old_value, 'name', change.old_value)}" for change in changes]
    return found + compare(details(old), details(new))


def type_breaks(release, tree, folder):
    """griffe does not compare annotations."""
    sample = shutil.copy(release / "bindings-python/tests/typing_sample.py", folder)
    flags = ["--strict", "--no-warn-unused-ignores", "--follow-imports=silent"]
    done = run(sys.executable, "-m", "mypy", *flags, sample, cwd=folder, env=os.environ | {"MYPYPATH": str(tree / SOURCES)}, check=False)
    errors = [line for line in done.stdout.splitlines() if ": error: " in line]
    assert errors or done.returncode == 0, done.stdout + done.stderr
    return with_source_lines(errors, folder)


def test_released_api_is_unchanged(release, steps):
    assert_none(without_step(breaks(release, ROOT), steps, "Python"))


def definitions(module):
    """Returns where each public class and function is defined."""
    found = {}
    for name, member in module.members.items():
        if not name.startswith("_") and member.is_public:
            if member.is_module:
                found |= definitions(member)
            elif member.is_class or member.is_function:
                found[member.path] = member.canonical_path
    return found


def test_public_names_keep_the_module_that_pickles_refer_to(release, steps):
    assert_none(without_step(compare(definitions(load(release)), definitions(load(ROOT))), steps, "Python"))


@pytest.mark.slow
def test_released_typing_sample_passes_mypy(release, steps, tmp_path):
    assert_none(errors_without_step(type_breaks(release, ROOT, tmp_path), steps, "Python"))


@pytest.mark.slow
def test_breaks_are_reported(release, tree, tmp_path):
    package = tree / SOURCES / "quorlock"
    edit(package / "__init__.py", ("    DeadlockError,\n", ""), ('    "DeadlockError",\n', ""))
    edit(
        package / "_sync_lock.py", ("def confirm(", "def verify("), ("ttl: Duration | None = None) -> float", "time: Duration | None = None) -> str")
    )
    edit(package / "_async_lock.py", ("ttl: Duration | None = None", "ttl: Duration | None"), ("async def confirm(", "def confirm("))
    before, method, after = (package / "_sync.py").read_text().partition("def lock(")
    (package / "_sync.py").write_text(before + method + after.replace("max_hold:", "hold_limit:", 1))
    edit(package / "_errors.py", ('kind = "busy"', 'kind = "held"'), ("QuorlockError, ConnectionError", "QuorlockError"))
    edit(package / "_info.py", ("    pid: int | None\n", "    pid: int | None\n    user: str\n"))
    edit(package / "_quorlock.pyi", ("VERSION: str", "def VERSION() -> str: ..."))
    found = breaks(release, tree)
    assert_reported(
        found,
        "quorlock.DeadlockError: Public object was removed",
        "quorlock.Lease.confirm: Public object was removed",
        "quorlock.Lease.extend: Parameter was removed: ttl",
        "quorlock.AsyncLease.extend: Parameter is now required: ttl",
        "quorlock.LockBusyError.kind: changed from `'busy'` to `'held'`",
        "quorlock.Client.lock: Parameter was removed: max_hold",
        "quorlock.AsyncLease.confirm: changed from `async def` to `def`",
        "quorlock.UnavailableError: Base class was removed",
        "quorlock.Holder: changed from `host, pid, language",
        "quorlock.VERSION: Public object points to a different kind of object",
    )
    step = "Python: catch `quorlock.DeadlockError`, or call `quorlock.Lease.extend`"
    left = "\n".join(without_step(found, [step], "Python"))
    assert "DeadlockError" not in left and ".Lease.extend" not in left and "quorlock.AsyncLease.extend" in left
    errors, operands = type_breaks(release, tree, tmp_path), 'Unsupported operand types for + ("float" and "str")'
    assert_reported(errors, operands)
    assert operands not in "".join(errors_without_step(errors, [step], "Python"))
