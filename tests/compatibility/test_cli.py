"""The command: everything that a released `--help` names is in today's. `help/` has each release's output; e481ad6 had no command."""

import re
import sys
from pathlib import Path

import pytest

from .releases import RELEASES, assert_compatible, assert_reported, compare, run

SNAPSHOTS = Path(__file__).with_name("help")
WHEEL_COMMAND = Path(sys.executable).with_name("quorlock")


def help_text(command):
    """Returns the help of the command and of each subcommand, in the format of the snapshots."""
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
            found[f"{command} {flag}"] = flag + re.sub(r"<.*>", "VALUE", value)
            if short:
                found[f"{command} {short}"] = flag
            for variable in re.findall(r"\[env: (\w+)", description):
                found[f"{command}: {variable} for {flag}"] = "variable"
            for default in re.findall(r"\[default: ([^\s;\]]+)[;\]]", description):
                found[f"{command}: the default of {flag}"] = default
        for variable in re.findall(r"QUORLOCK_\w+", page):
            found[f"{command}: {variable}"] = "variable"
        for values in re.findall(r"\[possible values: (.*?)\]", page):
            found.update({f"{command}: the value {value}": "value" for value in values.split(", ")})
        for status in re.findall(r"\b\d+\b", page.partition("Exit status:")[2]):
            found[f"{command}: exit status {status}"] = "status"
    return found


def breaks(snapshot, command):
    return compare(interface(snapshot.read_text()), interface(help_text(command)))


@pytest.mark.parametrize("release", [release for release in RELEASES if release != "e481ad6"])
def test_released_help_still_applies(release):
    assert_compatible("cli", release, breaks(SNAPSHOTS / f"{release}.txt", WHEEL_COMMAND))


@pytest.mark.slow
def test_breaks_are_reported(tmp_path):
    changes = r"/^  watch /d; s/--skip/--omit/; s/-y, /    /; s/QUORLOCK_CA_FILE/QUORLOCK_CA/; s/ 76 / 78 /; s/default: 30s/default: 9s/"
    changes += r"; s/--once\[=<TIME>\]/--once <TIME>/; s/ zsh//; s/\[NAME\]/<NAME>/"
    command = tmp_path / "quorlock"
    command.write_text(f"#!/bin/sh\n'{WHEEL_COMMAND}' \"$@\" | sed '{changes}'\n")
    command.chmod(0o755)
    assert_reported(
        breaks(SNAPSHOTS / "6549c9c.txt", command),
        "quorlock watch was removed",
        "quorlock run --skip was removed",
        "quorlock break -y was removed",
        "QUORLOCK_CA_FILE for --ca-file was removed",
        "quorlock run: exit status 76 was removed",
        "quorlock run: the default of --ttl changed from `30s` to `9s`",
        "quorlock run --once changed",
        "quorlock completion: the value zsh was removed",
        "quorlock status: the number of required arguments changed from `0` to `1`",
    )


# Prints the snapshot of a release. In tests/: python -m compatibility.test_cli COMMAND >compatibility/help/COMMIT.txt
if __name__ == "__main__":
    print(help_text(sys.argv[1]), end="")
