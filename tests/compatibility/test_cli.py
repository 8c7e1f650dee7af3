"""Commands: everything that the last release's `--help` names, and the `make` targets that its manual names."""

import re
import sys
from pathlib import Path

import pytest

from .breaks import assert_none, assert_reported, compare, without_step
from .releases import LAST_RELEASE, ROOT, edit, run

RELEASED_HELP = Path(__file__).with_name(f"help_{LAST_RELEASE}.txt")
WHEEL_COMMAND = Path(sys.executable).with_name("quorlock")


def help_text(command):
    """Returns the help of the command and of each subcommand, in the format of the recorded file."""
    top = run(command, "--help").stdout
    subcommands = re.findall(r"^  (\S+)", re.search(r"^Commands:\n((?:.+\n)+)", top, re.M)[1], re.M)
    pages = [f"$ quorlock {name} --help\n{run(command, name, '--help').stdout}" for name in subcommands if name != "help"]
    return "\n".join([f"$ quorlock --help\n{top}", *pages])


def interface(text):
    """Returns what scripts can depend on, by name."""
    found = {}
    for command, page in re.findall(r"^\$ (.+) --help\n((?:(?!\$ ).*\n)*)", text, re.M):
        found[command] = "command"
        usage = re.search(r"^Usage: (.*)", page, re.M)[1]
        found[f"{command}: the number of required arguments"] = str(re.sub(r"\[.*?\]", "", usage).count("<"))
        for number, _ in enumerate(re.findall(r"^  [<\[][A-Z]+[>\]]", page, re.M), 1):
            found[f"{command}: argument {number}"] = "argument"
        for short, flag, value, description in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(\S* ?<\S+|)(.*(?:\n {7,}\S.*|\n(?=\n {7}))*)", page, re.M):
            # An option of the top page is a single item, although the page of each subcommand repeats it.
            owner, place = ("quorlock", f": in {command}") if f"quorlock {flag}" in found else (command, "")
            found[f"{owner} {flag}{place}"] = flag + re.sub(r"<.*>", "VALUE", value)
            if short:
                found[f"{owner} {short}{place}"] = flag
            for variable in re.findall(r"\[env: (\w+)", description):
                found[f"{variable}: for {command} {flag}"] = "variable"
            for default in re.findall(r"\[default: ([^\s;\]]+)[;\]]", description):
                found[f"{owner} {flag}{place}: the default"] = default
        for variable in re.findall(r"QUORLOCK_\w+", page):
            found[f"{variable}: in {command}"] = "variable"
        for values in re.findall(r"\[possible values: (.*?)\]", page):
            found.update({f"{command} {value}": "value" for value in values.split(", ")})
        for status in re.findall(r"\b\d+\b", page.partition("Exit status:")[2]):
            found[f"{command}: exit status {status}"] = "status"
    return found


def breaks(command):
    return compare(interface(RELEASED_HELP.read_text()), interface(help_text(command)))


def test_released_help_still_applies(steps):
    assert_none(without_step(breaks(WHEEL_COMMAND), steps))


@pytest.mark.slow
def test_breaks_are_reported(tmp_path):
    changes = r"/^  watch /d; s/--skip/--omit/; s/-y, /    /; s/QUORLOCK_CA_FILE/QUORLOCK_CA/; s/ 76 / 78 /; s/default: 30s/default: 9s/"
    changes += r"; s/--once\[=<TIME>\]/--once <TIME>/; s/ zsh//; s/\[NAME\]/<NAME>/; s/--drift/--skew/"
    command = tmp_path / "quorlock"
    command.write_text(f"#!/bin/sh\n'{WHEEL_COMMAND}' \"$@\" | sed '{changes}'\n")
    command.chmod(0o755)
    found = breaks(command)
    assert_reported(
        found,
        "quorlock watch: removed",
        "quorlock run --skip: removed",
        "quorlock break -y: removed",
        "quorlock --drift: in quorlock run: removed",
        "QUORLOCK_CA_FILE: for quorlock run --ca-file: removed",
        "quorlock run: exit status 76: removed",
        "quorlock run --ttl: the default: changed from `30s` to `9s`",
        "quorlock run --once: changed",
        "quorlock completion zsh: removed",
        "quorlock status: the number of required arguments: changed from `0` to `1`",
    )
    steps = ["Pass `quorlock --drift`, set `QUORLOCK_CA_FILE`, or use `quorlock run`"]
    left = {message.partition(": ")[0] for message in without_step(found, steps)}
    assert left.isdisjoint(["quorlock --drift", "quorlock run --drift", "QUORLOCK_CA_FILE"]) and "quorlock run --skip" in left


def make_targets(tree):
    rules = run("make", "--print-data-base", "help", cwd=tree).stdout
    # A name that only .PHONY mentions has neither prerequisites nor a recipe.
    return {f"make {name}" for name, rule in re.findall(r"^([a-z][a-z0-9-]*):(.*(?:\n.+)*)", rules, re.M) if re.search(r"\A .|\n\t", rule)}


def make_breaks(release, tree):
    manual = "\n".join(page.read_text() for page in [release / "README.md", *release.glob("docs/**/*.md")])
    named = {f"make {word}" for words in re.findall(r"\bmake(?: -C \S+)?((?: [a-z][a-z0-9-]*)+)", manual) for word in words.split()}
    return [f"{target}: removed" for target in sorted((named & make_targets(release)) - make_targets(tree))]


def test_make_has_the_targets_that_the_manual_names(release, steps):
    assert_none(without_step(make_breaks(release, ROOT), steps))


def test_a_removed_make_target_is_reported_only_if_the_manual_names_it(release, tree):
    edit(tree / "make/packages.mk", ("\nclib:", "\nc-library:"))
    edit(tree / "make/lint.mk", ("\nfmt:", "\nformat:"))
    assert make_breaks(release, tree) == ["make clib: removed"]


# Prints the help of a release. In tests/: python -m compatibility.test_cli COMMAND >compatibility/help_COMMIT.txt
if __name__ == "__main__":
    print(help_text(sys.argv[1]), end="")
