"""Python and Node.js workers transfer money while holders freeze, locks are broken and Redis loses its keys. `-s` shows the figures."""

import itertools
import json
import signal
import statistics
import time
from pathlib import Path

import pytest
from quorlock.sql import fenced_transaction, transaction
from stores import is_running

from .bank import deposit, run, set_isolation
from .matrix import LEVELS, on_databases

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent
TRANSFERS = 20  # per worker
FREEZE = 0.3  # The TTL is 0.2 s.


@on_databases(*LEVELS)
def test_money_is_lost_only_without_a_fenced_transaction(database, database_url, other, start, client, r, tmp_path):
    for table in ("checking", "savings"):
        run(other, f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, balance INTEGER)")
        run(other, f"INSERT INTO {table} VALUES (0, 0), (1, 0)")
    run(other, f"CREATE TABLE ledger (id {'INTEGER' if database == 'sqlite' else 'SERIAL'} PRIMARY KEY, fence BIGINT)")
    (tmp_path / "worker.mjs").write_text((HERE / "worker.mjs").read_text())
    programs = [("python", "-B", HERE / "worker.py"), ("node", "worker.mjs")]
    workers = [start(*program, database_url, freeze_at) for freeze_at in ("inside", "before") for program in programs]
    runs, faults = itertools.count(1), itertools.cycle([lambda: r.delete("none", *r.keys()), lambda: client.break_lock("bank")])

    def command(mode, level, count, protected=False):
        number, freezes = next(runs), {}
        for index, worker in enumerate(workers):
            worker.type(json.dumps([mode, set_isolation(database_url, level), count, 2 + 3 * index]) + "\n")
        while busy := [worker for worker in workers if worker.out.count("done") < number]:
            assert all(worker.process.poll() is None for worker in workers), workers
            frozen = [worker for worker in busy if not is_running(Path(f"/proc/{worker.process.pid}"))]
            now, (made,) = time.monotonic(), run(other, "SELECT count(*) FROM ledger")
            for worker in frozen:
                since, made_before = freezes.setdefault(worker, (now, made))
                # Where nothing blocks the others, wait until they have overtaken the frozen holder, however slow the machine is.
                if now > since + FREEZE and (protected or made >= made_before + 8 or frozen == busy):
                    worker.process.send_signal(signal.SIGCONT)
                    del freezes[worker]
            next(faults)()
            time.sleep(0.025)

    def transfer(mode, level, protected):
        """Checks that debits or credits are lost unless `protected`, and that fenced transfers run in token order."""
        for statement in ("UPDATE checking SET balance = 0", "UPDATE savings SET balance = 0", "DELETE FROM ledger"):
            run(other, statement)
        command(mode, level, TRANSFERS, protected)
        fences = run(other, "SELECT fence FROM ledger ORDER BY id")
        assert len(fences) == TRANSFERS * len(workers)
        lost = 2 * len(fences) + sum(run(other, "SELECT balance FROM checking")) - sum(run(other, "SELECT balance FROM savings"))
        late = sum(fence < newest for fence, newest in zip(fences, itertools.accumulate(fences, max), strict=True))
        print(f"{database}, {level}, {mode}: {lost} of {2 * len(fences)} updates lost, {late} transfers out of order")
        assert (lost == 0) == protected
        assert mode in ("none", "plain") or late == 0

    command("none", LEVELS[database][0], 0)  # Waits until all have started.
    transfer("none", LEVELS[database][0], protected=False)
    for level in LEVELS[database]:
        transfer("fenced", level, protected=True)
        if database != "sqlite":
            transfer("overlapping", level, protected=True)  # With release_after_claim, and a quarter of them roll back.
        database_detects_it = level in ("SERIALIZABLE", "SNAPSHOT") or (database, level) == ("postgresql", "REPEATABLE READ")
        transfer("plain", level, protected=database_detects_it)


@on_databases()
def test_a_fenced_transaction_has_a_bounded_overhead(database, connect, other, leases):
    db, times = connect(), {"plain": [], "fenced": []}
    for _ in range(200):
        for mode, samples in times.items():
            started = time.perf_counter()
            with fenced_transaction(db, leases[1]) if mode == "fenced" else transaction(db):
                deposit(db)
            samples.append(1000 * (time.perf_counter() - started))
    plain, fenced = (statistics.quantiles(samples, n=20)[0] for samples in times.values())  # Other processes inflate the median.
    print(f"{database}, 5th percentile: plain {plain:.2f} ms, fenced {fenced:.2f} ms")
    assert fenced < 5 * plain + 10
