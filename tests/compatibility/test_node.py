"""The Node.js API: the released type tests, the declared names, and the exports that exist at run time."""

import functools
import json
import shutil
from pathlib import Path

import pytest

from .releases import RELEASES, ROOT, assert_compatible, assert_reported, copy, edit, run

NODE_MODULES = ROOT / "bindings-node/node_modules"


@functools.cache
def names(mode, tree):
    found = set(run("node", Path(__file__).with_name("node_api.js"), mode, tree / "bindings-node").stdout.splitlines())
    assert "value require('quorlock').Client#acquire" in found
    return found


def name_breaks(release, tree):
    old = names("declared", release)
    undeclared = [f"{name} is not declared" for name in old - names("declared", tree)]
    return undeclared + [f"{name} does not exist at run time" for name in old - names("loaded", tree) if name.startswith("value ")]


def copy_package(folder):
    (copy(folder, "bindings-node") / "bindings-node/node_modules").symlink_to(NODE_MODULES)
    return folder / "bindings-node"


def type_breaks(releases, package):
    """Compiles the type tests of the releases in a copy of the package. A single tsc run loads the drivers' types only once."""
    for release in releases:
        shutil.copytree(release / "bindings-node/tests/types", package / "tests" / release.name)
    config = {"extends": "./tsconfig.json", "compilerOptions": {"skipLibCheck": True}, "files": [], "include": [path.name for path in releases]}
    (package / "tests/released.json").write_text(json.dumps(config))
    done = run(NODE_MODULES / ".bin/tsc", "-p", "tests/released.json", cwd=package, check=False)
    errors = [line for line in done.stdout.splitlines() if "error TS" in line]
    assert errors or done.returncode == 0, done.stdout + done.stderr
    # TS2578 is an unused @ts-expect-error. Accepting more programs than before is not a break.
    return [error for error in errors if "TS2578" not in error]


@pytest.mark.parametrize("release", [RELEASES[0], *(pytest.param(release, marks=pytest.mark.slow) for release in RELEASES[1:])])
def test_released_names_are_declared_and_exist(released, release):
    assert_compatible("node", release, name_breaks(released(release), ROOT))


def test_released_type_tests_compile(released, tmp_path):
    assert type_breaks([released(release) for release in RELEASES], copy_package(tmp_path)) == []


@pytest.mark.slow
def test_breaks_are_reported(released, tmp_path):
    package, release = copy_package(tmp_path), released(RELEASES[0])
    edit(package / "index.d.ts", ("readonly fence: number", "readonly fence: string"), ("maxHold?:", "holdLimit?:"))
    edit(package / "index.d.ts", ("| 'QUORLOCK_BUSY'", "| 'QUORLOCK_HELD'"))
    edit(package / "telemetry.d.ts", ("uninstrument()", "uninstrument(all: boolean)"))
    edit(package / "index.mjs", (" RateLimit,", ""))
    edit(package / "index.js", ("module.exports =", "delete Lease.prototype.confirm\nmodule.exports ="))
    assert_reported(type_breaks([release], package), "Type 'string' is not assignable to type 'number'", "'maxHold' does not exist")
    assert_reported(
        name_breaks(release, tmp_path),
        "require('quorlock').LockOptions.maxHold is not declared",
        "require('quorlock').QuorlockError.code 'QUORLOCK_BUSY' is not declared",
        "require('quorlock/telemetry').uninstrument(0 arguments) is not declared",
        "import('quorlock').RateLimit does not exist at run time",
        "require('quorlock').Lease#confirm does not exist at run time",
    )
