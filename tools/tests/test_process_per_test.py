"""Tests tools/process_per_test.sh on a program that answers like a Rust test binary."""

import subprocess

from bed import ROOT

PROGRAM = """#!/bin/bash
if [ "$1" = --list ]; then printf '%s: test\\n' "${@:2}"; echo; echo "$(($# - 1)) tests, 0 benchmarks"; exit; fi
echo "the output of $2"
[ "$2" != failing ] || exit 101
"""


def run(tmp_path, *names):
    program = tmp_path / "program"
    program.write_text(PROGRAM)
    program.chmod(0o755)
    return subprocess.run([ROOT / "tools/process_per_test.sh", "1", program, *names], capture_output=True, text=True, check=False)


def test_each_passing_test_is_counted_and_prints_nothing_else(tmp_path):
    ended = run(tmp_path, "a::first", "a::second")
    assert (ended.returncode, ended.stdout) == (0, "ok a::first\nok a::second\n")


def test_a_failing_test_fails_the_run_and_shows_its_output_but_does_not_stop_the_others(tmp_path):
    ended = run(tmp_path, "failing", "later")
    assert ended.returncode != 0
    assert ended.stdout == "the output of failing\nfailing FAILED\nok later\n"
