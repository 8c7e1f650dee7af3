"""Puts one fault after the other into a copy of the core: the test of outside/test_stores*.py that is named must fail.

With --check it only looks whether each text is still there to be changed. Other arguments are words of the faults to try.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
COPY = ROOT / "target/store-mutants"
SQL, ETCD, MYSQL = "backend/postgres/schema.sql", "backend/etcd/mod.rs", "backend/mysql/mod.rs"
AT_ONCE, PASSED = "of_those_who_try_at_once_one_gets_in", "a_waiter_that_does_not_come_is_passed"
MUTANTS = {
    "a take without the key's lock": (SQL, "pg_advisory_xact_lock(hashtextextended(encode", "(hashtextextended(encode", f"{AT_ONCE}[postgresql]"),
    "the clock of the transaction": (SQL, "clock_timestamp()", "now()", "a_grant_that_had_to_wait_reads_the_clock_then"),
    "a release wakes nobody": (SQL, "wake(k, now, claim, true), ", "", "a_release_wakes_the_next[postgresql]"),
    "a dead waiter is not skipped": (SQL, "IF pg_try_", "IF false AND pg_try_", f"{PASSED}[killed-postgresql]"),
    "a deadline from the answer": (
        "lease/round.rs",
        "began, deadline, may_hold",
        "began, deadline: crate::process::clock::Clock::now(&crate::process::clock::SystemClock) + deadline.since(began), may_hold",
        "a_deadline_counts_from_before_the_call[etcd]",
    ),
    "going in without the compare": (ETCD, ".if_none_since(&self.rivals(place), room.revision)", "", f"{AT_ONCE}[etcd]"),
    "the first revision as the fence": (
        ETCD,
        "Ok(Taken::In { fence });",
        "Ok(Taken::In { fence: waits.map_or(fence, |w| room.epoch.fence() + w.written) });",
        "a_break_lies_between_holder_and_waiter[etcd]",
    ),
    "a renewal without the key": (
        ETCD,
        "return Ok(false) };\n        match self.grpc.renew",
        "return Ok(true) };\n        match self.grpc.renew",
        "a_break_lies_between_holder_and_waiter[etcd]",
    ),
    "names are not escaped": (ETCD, """.replace('/', "%2F")""", "", "names_stay_text[etcd]"),
    "a watch ends without a wake-up": (ETCD, "site.wake(&token, ", "site.wake(&token[1..], ", "a_release_wakes_the_next[etcd]"),
    "the row is taken as it was seen": (MYSQL, "AND fence = {seen} AND (token = '' OR ends <= {NOW})", "AND {seen}", f"{AT_ONCE}[mysql]"),
    "a dead waiter keeps the queue lock": (
        "backend/mysql/queue.rs",
        "wait_timeout = {}",
        "net_read_timeout = {}",
        "a_killed_waiter_whose_child_has_its_sockets_is_passed_in_order[mysql]",
    ),
    "a frozen waiter keeps the bell": (MYSQL, "bell + {passes}", "bell", "a_first_waiter_that_the_server_keeps_is_passed[mysql]"),
    "a write on a read-only server": (
        "backend/mysql/connection.rs",
        "statement(WRITABLE)",
        'statement("TRUE")',
        "a_switchover_has_one_holder[MIXED-mysql]",
    ),
    "the name is a text": ("backend/mysql/schema.rs", "VARBINARY(2100)", "VARCHAR(2100) CHARACTER SET latin1", "names_stay_text[mysql]"),
}


def test_id(test):
    definition = f"def test_{test.partition('[')[0]}("
    (file,) = (file for file in ROOT.glob("tests/outside/test_stores*.py") if definition in file.read_text())
    return f"{file}::test_{test}"


def outcome(*tests):
    """pytest's status with what the copy has now."""
    cargo = "cargo build -q --profile ci -p quorlock-python --config profile.ci.package.quorlock.opt-level=0"
    subprocess.run(cargo.split(), cwd=COPY, env=os.environ | {"CARGO_TARGET_DIR": "target"}, check=True, capture_output=True)
    package = COPY / "bindings-python/python"
    shutil.copy(COPY / "target/ci/lib_quorlock.so", package / "quorlock/_quorlock.abi3.so")
    command = [sys.executable, "-m", "pytest", *map(test_id, tests)]
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": str(package)}, capture_output=True).returncode


def main(words):
    for name, (file, old, _, test) in MUTANTS.items():
        test_id(test)
        assert (ROOT / "core/src" / file).read_text().count(old) == 1, f"{name}: {old!r} is not once in {file}"
    if words == ["--check"]:
        return False
    if not COPY.exists():
        shutil.copytree(ROOT / "target/ci", COPY / "target/ci", ignore=shutil.ignore_patterns("incremental"))
    subprocess.run(["sh", "-c", 'git ls-files -z | xargs -0 cp --parents -t "$0"', COPY], cwd=ROOT, check=True)
    chosen = {name: mutant for name, mutant in MUTANTS.items() if not words or any(word in name for word in words)}
    assert outcome(*{mutant[3] for mutant in chosen.values()}) == 0, "the tests fail without a fault"
    missed = False
    for name, (file, old, new, test) in chosen.items():
        source = COPY / "core/src" / file
        sound = source.read_text()
        source.write_text(sound.replace(old, new))
        caught = outcome(test) == 1
        source.write_text(sound)
        print("ok" if caught else "MISSED", f"{name}: test_{test}", flush=True)
        missed |= not caught
    return missed


sys.exit(main(sys.argv[1:]))
