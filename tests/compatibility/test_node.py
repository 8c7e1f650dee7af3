"""The Node.js API: the released type tests, the declared names, and the exports that exist at run time."""

import functools
import json
import re
import shutil
from pathlib import Path

import pytest

from .breaks import assert_none, assert_reported, errors_without_step, with_source_lines, without_step
from .releases import ROOT, copy, edit, run

NODE_MODULES = ROOT / "bindings-node/node_modules"


@functools.cache
def names(mode, tree):
    found = set(run("node", Path(__file__).with_name("node_api.js"), mode, tree / "bindings-node").stdout.splitlines())
    assert "value require('quorlock').Client#acquire" in found
    return found


def removal(name, place):
    """Turns a line of node_api.js into a break of an item such as `quorlock.Lease.confirm`."""
    how, module, path, detail = re.search(r"(require|import)\('(.+?)'\)([^( ]*) ?(.*)", name).groups()
    return f"{module}{path.replace('#', '.')}: {detail and f'{detail} '}removed from {place} of {how}"


def name_breaks(release, tree):
    old = names("declared", release)
    undeclared = [removal(name, "the types") for name in old - names("declared", tree)]
    return undeclared + [removal(name, "the result") for name in old - names("loaded", tree) if name.startswith("value ")]


def copy_package(folder):
    (copy(folder, "bindings-node") / "bindings-node/node_modules").symlink_to(NODE_MODULES)
    return folder / "bindings-node"


def type_breaks(release, package):
    """Compiles the release's type tests in a copy of the package."""
    shutil.copytree(release / "bindings-node/tests/types", package / "tests/released")
    config = {"extends": "./tsconfig.json", "compilerOptions": {"skipLibCheck": True}, "files": [], "include": ["released"]}
    (package / "tests/released.json").write_text(json.dumps(config))
    done = run(NODE_MODULES / ".bin/tsc", "-p", "tests/released.json", cwd=package, check=False)
    errors = [line for line in done.stdout.splitlines() if "error TS" in line]
    assert errors or done.returncode == 0, done.stdout + done.stderr
    # TS2578 is an unused @ts-expect-error. Accepting more programs than before is not a break.
    return with_source_lines([error for error in errors if "TS2578" not in error], package)


def test_released_names_are_declared_and_exist(release, steps):
    assert_none(without_step(name_breaks(release, ROOT), steps, "Node.js"))


def test_released_type_tests_compile(release, steps, tmp_path):
    assert_none(errors_without_step(type_breaks(release, copy_package(tmp_path)), steps, "Node.js"))


@pytest.mark.slow
def test_breaks_are_reported(release, tmp_path):
    package = copy_package(tmp_path)
    edit(package / "index.d.ts", ("readonly fence: number", "readonly fence: string"), ("maxHold?:", "holdLimit?:"))
    edit(package / "index.d.ts", ("| 'QUORLOCK_BUSY'", "| 'QUORLOCK_HELD'"))
    edit(package / "telemetry.d.ts", ("uninstrument()", "uninstrument(all: boolean)"))
    edit(package / "index.mjs", (" RateLimit,", ""))
    edit(package / "index.js", ("module.exports =", "delete Lease.prototype.confirm\nmodule.exports ="))
    errors, found = type_breaks(release, package), name_breaks(release, tmp_path)
    assert_reported(errors, "Type 'string' is not assignable to type 'number'", "'maxHold' does not exist")
    assert_reported(
        found,
        "quorlock.LockOptions.maxHold: removed from the types of require",
        "quorlock.QuorlockError.code: 'QUORLOCK_BUSY' removed from the types of require",
        "quorlock/telemetry.uninstrument: (0 arguments) removed from the types of require",
        "quorlock.RateLimit: removed from the result of import",
        "quorlock.Lease.confirm: removed from the result of require",
    )
    steps = ["Node.js: set `quorlock.LockOptions.maxHold`, or call `quorlock.Lease.confirm`"]
    left = "\n".join(without_step(found, steps, "Node.js") + errors_without_step(errors, steps, "Node.js"))
    assert "quorlock.Lease.confirm" not in left and "'maxHold' does not exist" not in left
    assert "quorlock.RateLimit: removed" in left and "Type 'string' is not assignable to type 'number'" in left
