"""Injects one bug at a time into a copy of the core, and checks that the named test in this folder fails.

`--check` only verifies that every edit still applies. Other arguments select the mutants whose names contain one of them.

Each mutant in this file needs its own build. Those in zookeeper/mutants.toml share one, and their names begin with "ZooKeeper: ".
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
COPY = ROOT / "target/store-mutants"
PACKAGE = COPY / "bindings-python/python"
SQL, ETCD, MYSQL = "backend/postgres/schema.sql", "backend/etcd/acquire.rs", "backend/mysql/operations.rs"
CONCURRENT, SKIPPED = "one_of_several_concurrent_attempts_succeeds", "a_dead_waiter_is_skipped"
# Each mutant is a file in core/src, its edits (a string that occurs exactly once, and its replacement), and the test that must fail.
MUTANTS = {
    "acquire without the advisory lock": (
        SQL,
        {"pg_advisory_xact_lock(hashtextextended(encode": "(hashtextextended(encode"},
        f"{CONCURRENT}[postgresql]",
    ),
    "clock is the transaction's start time": (SQL, {"clock_timestamp()": "now()"}, "a_blocked_grant_reads_the_clock_after_the_wait[postgresql]"),
    "release wakes no waiter": (SQL, {"wake(k, now, claim, true), ": ""}, "a_release_wakes_the_next_waiter[postgresql]"),
    "dead waiter is not skipped": (SQL, {"IF pg_try_": "IF false AND pg_try_"}, f"{SKIPPED}[killed-postgresql]"),
    "deadline counts from the reply": (
        "lease/acquiring/round.rs",
        {
            "started, deadline, may_hold": "started, may_hold, "
            "deadline: crate::runtime::clock::Clock::now(&crate::runtime::clock::SystemClock) + deadline.since(started)"
        },
        "the_deadline_counts_from_before_the_request[etcd]",
    ),
    # The second edit disables the fast path, which would bypass the bug.
    "acquire without the compare": (
        ETCD,
        {".if_unchanged_since(&self.conflicting_holders(new), state.revision)": "", "let applies = ": "let applies = false && "},
        f"{CONCURRENT}[etcd]",
    ),
    "fence is the revision of the queue entry": (
        ETCD,
        {
            "Ok(if held { Outcome::Admitted { fence: own.fence() }": "Ok(if held { Outcome::Admitted { "
            "fence: queued.map_or(own.fence(), |entry| own.fence() - own.mod_revision + entry.mod_revision) }"
        },
        "a_break_gets_a_fence_between_holder_and_waiter[etcd]",
    ),
    "renewal succeeds without the key": (
        "backend/etcd/extend.rs",
        {"entries.pop() else { return Ok(false)": "entries.pop() else { return Ok(true)"},
        "a_break_gets_a_fence_between_holder_and_waiter[etcd]",
    ),
    "names are not escaped": ("backend/etcd/session.rs", {""".replace('/', "%2F")""": ""}, "lock_names_are_stored_verbatim[etcd]"),
    "watch ends without a wake-up": (
        "backend/etcd/wake_up.rs",
        {"database.wake(&token, ": "database.wake(&token[1..], "},
        "a_release_wakes_the_next_waiter[etcd]",
    ),
    # The second edit disables the fast path, which would bypass the bug.
    "row is updated without the compare": (
        MYSQL,
        {
            "AND fence = {old_fence} AND (token = '' OR ends <= {NOW})": "AND {old_fence}",
            'None => format!("IS_FREE_LOCK': '_ if true => return Ok(None), None => format!("IS_FREE_LOCK',
        },
        f"{CONCURRENT}[mysql]",
    ),
    "dead waiter keeps the queue lock": (
        "backend/mysql/queue.rs",
        {"wait_timeout = {}": "net_read_timeout = {}"},
        "a_killed_waiter_is_skipped_although_its_child_keeps_its_sockets[mysql]",
    ),
    "frozen waiter keeps the queue lock": (MYSQL, {"bell + {jumps_queue}": "bell"}, "a_frozen_waiter_that_keeps_the_queue_lock_is_skipped[mysql]"),
    "write on a read-only server": (
        "backend/mysql/connection.rs",
        {"statement(WRITABLE)": 'statement("TRUE")'},
        "a_switchover_keeps_mutual_exclusion[MIXED-mysql]",
    ),
    "names are case-insensitive": (
        "backend/mysql/schema.rs",
        {"VARBINARY(2100)": "VARCHAR(2100) CHARACTER SET latin1"},
        "lock_names_are_stored_verbatim[mysql]",
    ),
}
ZOOKEEPER = {f"ZooKeeper: {name}": mutant for name, mutant in tomllib.loads((HERE / "zookeeper/mutants.toml").read_text()).items()}
SWITCH = 'static MUTANT: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| std::env::var("MUTANT").unwrap());'


def test_id(test: str) -> str:
    """Finds a test, whose last parameter is its backend, among the shared tests or in that backend's folder."""
    definition = f"def test_{test.partition('[')[0]}("
    backend = test.rstrip("]").replace("[", "-").rpartition("-")[2]
    files = [file for folder in (HERE, HERE / backend) for file in folder.glob("test_*.py") if definition in file.read_text()]
    assert len(files) == 1, f"test_{test} must be defined exactly once, but is in {files}"
    return f"{files[0]}::test_{test}"


def zookeeper_test(mutant: str) -> str:
    """Adds the backend, which is the last parameter of each test."""
    test = ZOOKEEPER[mutant]["test"]
    return f"{test[:-1]}-zookeeper]" if test.endswith("]") else f"{test}[zookeeper]"


def zookeeper_sources() -> dict[str, str]:
    """Returns the files of core/src that change, with all ZooKeeper mutants in them."""
    sources = {"backend/zookeeper/mod.rs": (ROOT / "core/src/backend/zookeeper/mod.rs").read_text() + SWITCH}
    for name, mutant in ZOOKEEPER.items():
        for file, old, new in mutant["edits"]:
            path = f"backend/zookeeper/{file}"
            source = sources.get(path) or (ROOT / "core/src" / path).read_text()
            assert source.count(old) == 1, f"{name}: {old!r} must occur exactly once in {path}"
            sources[path] = source.replace(old, re.sub(r"\bON\b", f'(*super::MUTANT == "{name}")', new).replace("OLD", old))
    return sources


def build(sources: dict[str, str]) -> None:
    """Builds the copy with these files of core/src replaced."""
    cargo = "cargo build -q --profile ci -p quorlock-python"
    try:
        for file, text in sources.items():
            (COPY / "core/src" / file).write_text(text)
        built = subprocess.run(cargo.split(), cwd=COPY, env=os.environ | {"CARGO_TARGET_DIR": "target"}, capture_output=True, text=True)
    finally:
        for file in sources:
            shutil.copy(ROOT / "core/src" / file, COPY / "core/src" / file)
    assert built.returncode == 0, built.stderr
    shutil.copy(COPY / "target/ci/lib_quorlock.so", PACKAGE / "quorlock/_quorlock.abi3.so")


def run(*tests: str, mutant: str = "") -> subprocess.CompletedProcess[str]:
    """Runs the tests on the last build."""
    command = [sys.executable, "-m", "pytest", *map(test_id, tests)]
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": str(PACKAGE), "MUTANT": mutant}, capture_output=True, text=True)


def main(words: list[str]) -> bool:
    for name, (file, edits, _) in MUTANTS.items():
        for old in edits:
            assert (ROOT / "core/src" / file).read_text().count(old) == 1, f"{name}: {old!r} must occur exactly once in {file}"
    switched = zookeeper_sources()
    tests = {name: zookeeper_test(name) for name in ZOOKEEPER} | {name: test for name, (_, _, test) in MUTANTS.items()}
    for test in tests.values():
        test_id(test)
    if words == ["--check"]:
        return False
    chosen = {name: test for name, test in tests.items() if not words or any(word in name for word in words)}
    assert chosen, "no mutant has such a name"
    if not COPY.exists():
        shutil.copytree(ROOT / "target/ci", COPY / "target/ci", ignore=shutil.ignore_patterns("incremental"))
    subprocess.run(["sh", "-c", 'git ls-files -z | xargs -0 cp --parents -t "$0"', COPY], cwd=ROOT, check=True)
    # The ZooKeeper mutants come first, because they use this build.
    build(switched)
    baseline = run(*dict.fromkeys(chosen.values()))
    assert baseline.returncode == 0, f"the tests fail without a fault:\n{baseline.stdout}"
    missed = False
    for name, test in chosen.items():
        if name in MUTANTS:
            file, edits, _ = MUTANTS[name]
            mutated = (ROOT / "core/src" / file).read_text()
            for old, new in edits.items():
                mutated = mutated.replace(old, new)
            build({file: mutated})
        caught = run(test, mutant=name).returncode == 1
        print("ok" if caught else "MISSED", f"{name}: test_{test}", flush=True)
        missed |= not caught
    return missed


sys.exit(main(sys.argv[1:]))
