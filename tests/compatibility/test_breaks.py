"""A break passes only if the changelog has its upgrade step."""

import pytest

from .breaks import assert_none, errors_without_step, upgrade_steps, without_step

TABLE = "| If you | Then |\n|---|---|\n"
STEP = f"{TABLE}| Call `quorlock_init` or `quorlock_start` | Call `quorlock_open`. |\n"
CURRENT = "## 1.1.0 (unreleased)\n\n### Upgrading from 1.0.0\n\n"


@pytest.fixture
def passes(tmp_path):
    """Returns whether a changelog allows the removal of an item between the versions 1.0.0 and 1.1.0."""
    for name, version in {"release": "1.0.0", "tree": "1.1.0"}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "Cargo.toml").write_text(f'[workspace.package]\nversion = "{version}"\n')

    def check(changelog, item):
        (tmp_path / "tree/CHANGELOG.md").write_text(f"# Changelog\n\n{changelog}")
        return not without_step([f"{item}: removed"], upgrade_steps(tmp_path / "release", tmp_path / "tree"))

    return check


@pytest.mark.parametrize("heading", ["1.1.0", "1.1.0 (unreleased)", "1.1.0 (2030-01-31)"])
@pytest.mark.parametrize("item", ["quorlock_init", "quorlock_start"])
def test_a_step_allows_the_breaks_that_it_names(passes, heading, item):
    assert passes(f"## {heading}\n\n### Fixed\n\n### Upgrading from 1.0.0\n\n{STEP}\n## 1.0.0\n", item)


@pytest.mark.parametrize("item", ["quorlock_init_language", "quorlock", "init", "quorlock_open", "Call"])
def test_a_step_allows_neither_a_similar_name_nor_its_remedy(passes, item):
    assert not passes(CURRENT + STEP, item)


@pytest.mark.parametrize(
    "changelog",
    [
        f"{CURRENT}`quorlock_init` is gone.\n",
        f"{CURRENT}### Fixed\n\n{STEP}",
        f"{CURRENT}## 1.0.0\n\n### Upgrading from 1.0.0\n\n{STEP}",
        f"## 1.1.0\n\n### Upgrading from 0.9.0\n\n{STEP}",
        f"## 1.1.0-rc.1\n\n### Upgrading from 1.0.0\n\n{STEP}",
    ],
)
def test_only_the_table_from_the_last_release_to_this_version_counts(passes, changelog):
    assert not passes(changelog, "quorlock_init")


def test_an_escaped_bar_does_not_end_the_first_column(passes):
    assert passes(f"{CURRENT}{TABLE}| Pass `A\\|B` to `quorlock_init` | Pass `A`. |\n", "quorlock_init")


def test_a_step_covers_the_members_of_a_type_only_if_the_type_was_removed():
    steps, member, other = ["Use `quorlock::Lock`"], "quorlock::Lock::run: removed", "quorlock::LockInfo: removed"
    assert without_step([member, other], steps) == [member, other]
    assert without_step([member, other, "quorlock::Lock: removed"], steps) == [other]


def test_a_step_allows_a_break_only_in_its_language():
    breaks, steps = ["quorlock.Lease.confirm: removed"], ["Java: call `quorlock.Lease.confirm`"]
    assert without_step(breaks, steps, "Java") == []
    assert without_step(breaks, steps, "Python") == breaks


def test_a_step_allows_the_compiler_errors_that_mention_its_item():
    errors, steps = ["no member named 'confirm'", "no member named 'confirm_all'"], ["C++: call `quorlock::lease::confirm`, not `confirm_all`"]
    assert errors_without_step(errors, steps, "C++") == errors[1:]
    assert errors_without_step(errors, steps, "Python") == errors


def test_a_break_without_a_step_fails_the_check():
    with pytest.raises(AssertionError, match="quorlock_init: removed"):
        assert_none(without_step(["quorlock_init: removed"], []))
