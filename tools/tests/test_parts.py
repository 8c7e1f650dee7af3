"""Tests tools/parts.sh, which runs the parts of `make test`, on a Makefile of its own, and the lanes that it gets."""

import json
import os
import re
import shutil
import signal
import subprocess

import pytest
from bed import ROOT
from programs import eventually

MAKEFILE = """
test-passing:
\techo ok one
test-failing:
\techo ok one; false
test-step-%:
\techo ok one; echo +$* >>steps; sleep 0.2; echo -$* >>steps
test-awaiting-%:
\techo ok one; timeout 60 sh -c 'until grep -qsx -- -$* steps; do sleep 0.05; done'
test-endless-%:
\ttrap 'touch $*.stopped' TERM; sleep 120 & touch $*.started; wait
"""


@pytest.fixture
def tree(tmp_path):
    for name in ("tools/parts.sh", "tools/counts.py"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("test-logs", "ci"):
        (tmp_path / "target" / name).mkdir(parents=True)
    (tmp_path / "Makefile").write_text(MAKEFILE)
    return tmp_path


def start(tree, *lanes, before=""):
    return subprocess.Popen(["env", "--default-signal", f"PREPARE={before}", tree / "tools/parts.sh", *lanes], start_new_session=True)


@pytest.mark.parametrize("lanes", [["failing passing"], ["passing", "--background", "failing"], ["failing", "--then", "passing"]])
def test_a_failed_part_fails_the_run_but_does_not_stop_it(tree, lanes):
    assert start(tree, *lanes).wait() == 1
    assert (tree / "target/test-logs/passing.end").read_text().endswith("ended with 0\n")


def test_a_run_passes_if_all_parts_do(tree):
    assert start(tree, "passing").wait() == 0


def test_an_interrupted_part_of_an_earlier_run_is_reported(tree, capfd):
    (tree / "target/test-logs/earlier.log").write_text("ok one\n")
    assert start(tree, "passing").wait() == 1
    output = capfd.readouterr().out
    assert "earlier was interrupted\n" in output and output.endswith("2 passed, 1 failed\n")


def steps(tree, *lanes):
    assert start(tree, *lanes).wait() == 0
    return " ".join((tree / "steps").read_text().split())


def test_a_part_in_two_lanes_runs_once_in_the_one_that_is_free(tree):
    assert steps(tree, *["awaiting-b step-a step-b"] * 2) == "+a -a +b -b"


def test_then_waits_for_all_lanes_except_those_in_the_background(tree):
    lanes = ["--background", "awaiting-c", "", "--then", "--idle", "step-a", "--then", "step-b", "--then", "step-c"]
    assert steps(tree, *lanes) == "+a -a +b -b +c -c"


def test_nothing_runs_beside_a_part_that_runs_alone(tree):
    assert steps(tree, "--background", "step-a", "--alone", "step-b", "step-c") == "+a -a +b -b +c -c"


def test_an_empty_idle_lane_does_not_copy_the_build(tree):
    assert steps(tree, "--background", "", "--idle", "", "step-a") == "+a -a"
    assert not (tree / "target/behind").exists()


def test_a_second_run_repeats_its_parts(tree):
    assert [steps(tree, "step-a"), steps(tree, "step-a")] == ["+a -a", "+a -a +a -a"]


def test_no_lane_starts_after_a_failed_preparation(tree):
    assert start(tree, "passing", before="test-failing").wait() == 1
    assert not (tree / "target/test-logs/passing.log").exists()


def make(*arguments):
    return subprocess.run(["make", "MAKE=true", *arguments], cwd=ROOT, capture_output=True, text=True, check=False)


def scheduled(parts):
    command = make("--dry-run", "test-parts", f"PARTS={' '.join(parts)}").stdout.partition("tools/parts.sh")[2]
    return set(" ".join(re.findall(r'"(.*?)"', command)).split())


def test_every_part_is_a_target_and_has_a_lane():
    error = make("--dry-run", "test-parts", "PARTS=java jaav").stderr
    parts = set(re.search(r"unknown PARTS: jaav\. The parts are: ([^.]+)", error)[1].split())
    assert parts <= set(re.findall(r"^test-([\w-]+):", make("--print-data-base", "help").stdout, re.M))
    assert scheduled(parts) == parts
    assert scheduled(["java", "timing"]) == {"java", "timing"}


def parts_of(target):
    return set(" ".join(re.findall(r"test-parts PARTS='(.*?)'", make("--dry-run", "MAKE=make", target).stdout)).split())


def test_ci_adds_the_checks_to_the_tests_and_test_all_has_every_part():
    test, ci, everything = map(parts_of, ["test", "ci", "test-all"])
    assert test < ci and ci - test == {"lint", "header", "mutants-build", "compatibility-fast", "java-lint", "java-fast"}
    assert everything == set(re.search(r"some of: ([^.]+)", make("--dry-run", "test-parts", "PARTS=").stderr)[1].split())


def test_the_workflow_runs_each_part_of_test_all_once_and_the_ports_with_their_builds():
    jobs = [parts.split() for parts in json.loads(make("parts-matrix").stdout)]
    assert all(jobs) and sorted(part for parts in jobs for part in parts) == sorted(parts_of("test-all"))
    assert any({"cross-build", "portable", "musl", "arm64", "windows-build", "windows-run"} <= set(parts) for parts in jobs)


@pytest.fixture
def cargo(tmp_path, monkeypatch):
    """Replaces cargo with a script that records its call, and reports $MATCHES tests."""
    script = tmp_path / "cargo"
    script.write_text('#!/bin/sh\ntouch "$0.ran"; echo "running $MATCHES tests"\n')
    script.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    return script


@pytest.mark.parametrize("target", ["check", "test", "test-build", "test-parts"])
def test_a_dry_run_does_not_run_cargo(cargo, target):
    run = make("--dry-run", "MAKE=make", target, "PARTS=unit")
    assert run.returncode == 0 and "cargo " in run.stdout
    assert not cargo.with_suffix(".ran").exists()


@pytest.mark.usefixtures("cargo")
@pytest.mark.parametrize("target", ["test-unit", "test-sim-cases"])
@pytest.mark.parametrize("matches", [0, 10])
def test_a_case_filter_must_match_a_test(monkeypatch, target, matches):
    monkeypatch.setenv("MATCHES", str(matches))
    run = make("SETUP=true", target, "CASE=name")
    assert f"running {matches} tests" in run.stdout
    assert (run.returncode == 0) == (matches > 0)


@pytest.mark.parametrize("failing", ["nothing", "-- conformance::", "--skip conformance::"])
def test_both_halves_of_the_quick_rust_tests_run_at_once_and_either_can_fail(cargo, failing):
    cargo.write_text(f"""#!/bin/sh
case "$*" in *conformance::*) ;; *) exit 0 ;; esac
echo started >>"$0.ran"
timeout 60 sh -c 'until [ $(wc -l <"$0") = 2 ]; do sleep 0.05; done' "$0.ran" && echo "both have started"
! echo "$*" | grep -q -e '{failing}'
""")
    run = make("SETUP=true", "MAKE=make", "RUST_FAST_NEEDS=", "test-rust-fast")
    assert run.stdout.count("both have started") == 2
    assert (run.returncode == 0) == (failing == "nothing")


def test_help_is_short_and_describes_each_target():
    listed = dict(re.findall(r"^  make (\S+) *(.*)", make("help").stdout, re.M))
    assert {"demo", "check", "test", "ci", "test-all"} <= set(listed) and len(listed) <= 32
    assert all(listed.values())


@pytest.mark.parametrize(
    ("arguments", "profile"),
    [("test-a", "ci"), ("test-a test-b", "ci"), ("test-a PROFILE=release", "release"), ("build-a", "release"), ("build-a test-a", "release")],
)
def test_suites_and_what_they_build_use_the_quick_profile_unless_told_otherwise(tmp_path, monkeypatch, arguments, profile):
    for name in ("PROFILE", "MAKEFLAGS", "MFLAGS", "MAKELEVEL"):
        monkeypatch.delenv(name, raising=False)
    goals = tmp_path / "goals.mk"
    build = f"make --no-print-directory -f {goals} build-a"
    goals.write_text(f"include Makefile\nbuild-a:\n\t@echo $(PROFILE)\ntest-a test-b:\n\t@echo $(PROFILE); {build}\n")
    assert set(make("-f", goals, *arguments.split()).stdout.split()) == {profile}


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_stops_the_parts_of_every_lane(tree, number):
    run = start(tree, "endless-a passing", "endless-b")
    eventually(lambda: len(list(tree.glob("*.started"))) == 2)
    os.killpg(run.pid, number)
    assert run.wait() != 0
    eventually(lambda: len(list(tree.glob("*.stopped"))) == 2)
    assert not (tree / "target/test-logs/passing.log").exists()
