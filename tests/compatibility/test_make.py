"""Every released `make` target still exists, unless its description in that release ends with "(internal)"."""

import re

import pytest

from .releases import RELEASES, ROOT, assert_compatible, copy, edit, run


def breaks(release, tree):
    makefiles = "".join(path.read_text() for path in [release / "Makefile", *release.glob("make/*.mk")])
    targets = re.findall(r"^([a-z][a-z0-9-]*):(?!.*\(internal\)$)", makefiles, re.M)
    assert "test" in targets
    # `make help` lists every target of the included files, because `make lint` requires a description for each.
    current = re.findall(r"^  make (\S+)", run("make", "help", cwd=tree).stdout, re.M)
    return [f"make {target} was removed" for target in targets if target not in current]


@pytest.mark.parametrize("release", RELEASES)
def test_released_targets_exist(released, release):
    assert_compatible("make", release, breaks(released(release), ROOT))


def test_a_renamed_target_and_a_dropped_include_are_reported(released, tmp_path):
    tree = copy(tmp_path, "Makefile", "make")
    edit(tree / "make/packages.mk", ("\nclib:", "\nc-library:"))
    edit(tree / "Makefile", (" docs bench", " bench"))
    assert {"make clib was removed", "make docs was removed"} <= set(breaks(released(RELEASES[0]), tree))


def test_only_a_target_that_was_released_as_internal_may_be_removed(tmp_path):
    release = copy(tmp_path, "Makefile", "make")
    (release / "make/more.mk").write_text("promised: ## do something\nunstable: ## do a part of it (internal)\n")
    assert breaks(release, ROOT) == ["make promised was removed"]
