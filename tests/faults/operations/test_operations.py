"""Runs every event on every backend, and compares the result with the table in README.md."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

import consensus_deployments
import pytest
import quorlock
import redis_deployments
import sql_deployments
import stores
from application import Application
from bed import ROOT
from databases import PASSWORD
from events import EVENTS, SYNC_LATENCY
from judge import judge
from network import Network
from partition_judge import judge_partition
from partition_network import ISOLATED
from partition_run import PARTITIONS, History
from run import Run
from table import Cell, read_budgets, read_table

BACKENDS = {
    "Redis": redis_deployments.Redis,
    "Quorum": redis_deployments.Quorum,
    "Sentinel": redis_deployments.Sentinel,
    "Cluster": redis_deployments.Cluster,
    "PostgreSQL": sql_deployments.PostgreSQL,
    "MariaDB": sql_deployments.MariaDB,
    "MySQL 8.4": sql_deployments.MySQL84,
    "MySQL 9": sql_deployments.MySQL9,
    "etcd": consensus_deployments.Etcd,
    "ZooKeeper": consensus_deployments.ZooKeeper,
}
CELLS = [(event, backend) for backend, kind in BACKENDS.items() for event in EVENTS if EVENTS[event].applies_to(kind)]
PARTITION_CELLS = [(event, backend) for event in PARTITIONS for backend in BACKENDS if PARTITIONS[event].applies_to(backend)]
RECORDS = ROOT / "target/operations"


def slug(event, backend):
    return f"{backend}-{event}".lower().replace(",", "").replace("`", "").replace(" ", "_")


def test_the_table_has_exactly_the_cells_that_are_run():
    table = read_table()
    assert set(table) == {(event, backend) for event in EVENTS | PARTITIONS for backend in BACKENDS}
    assert {cell for cell, expected in table.items() if expected} == {*CELLS, *PARTITION_CELLS}


def parameters(event, backend):
    """The events of a deployment that is reused run in one process."""
    marks = [pytest.mark.xdist_group(slug("", backend))] if BACKENDS[backend].IS_REUSED else []
    return pytest.param(event, backend, id=slug(event, backend), marks=marks)


@pytest.mark.parametrize("event, backend", [parameters(*cell) for cell in CELLS])
def test_event(event, backend, request):
    check_event(event, backend, BACKENDS[backend], read_table()[event, backend], request)


@pytest.mark.parametrize("event, backend", [pytest.param(*cell, id=slug(*cell)) for cell in PARTITION_CELLS])
def test_partition(event, backend, stack, record_property):
    RECORDS.mkdir(exist_ok=True)
    file, expected = RECORDS / f"{slug(event, backend)}.json", read_table()[event, backend]
    # The path of MySQL's socket would be too long in `tmp_path`.
    folder = stack.enter_context(tempfile.TemporaryDirectory())
    command = [*ISOLATED, sys.executable, "-B", Path(__file__).with_name("partition_run.py"), event, backend, folder, file]
    # Linux divides the processor among sessions, so another test's burst of work does not delay a single attempt.
    subprocess.run(command, env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}, start_new_session=True, check=True)
    history = History(**json.loads(file.read_text()))
    verdict = judge_partition(history, expected.delay)
    check_verdict(event, backend, verdict, expected, history.cut, history.outage_ended - history.cut, record_property)


def test_a_slow_disk_costs_no_lease_on_etcd_3_4(request):
    check_event("Slow disk", "etcd 3.4", consensus_deployments.Etcd34, Cell(30, set()), request)


def test_a_stalled_leader_of_etcd_3_4_revokes_no_renewed_lock(stack):
    """When it resumes, it usually revokes the leases that have expired by its own records."""
    deployment = stack.enter_context(contextlib.closing(consensus_deployments.Etcd34()))
    client = stack.enter_context(quorlock.Client(deployment.url(deployment.hosts(deployment.seeds())), password=PASSWORD, wait=30))
    leases = [client.acquire(f"job{ttl}", ttl=ttl) for ttl in range(20, 28)]
    for _ in range(3):
        [pid] = deployment.pids(deployment.leader())
        stores.freeze(pid)
        time.sleep(30)
        os.kill(pid, signal.SIGCONT)
        # It looks for expired leases twice a second.
        time.sleep(3)
        for lease in leases:
            lease.confirm()


@pytest.mark.parametrize("event", ["Crash and restart", "Frozen leader", "Rotated password"])
def test_the_newest_etcd_does_as_well_as_the_table_says(event, request):
    check_event(event, "etcd 3.7", consensus_deployments.Etcd37, read_table()[event, "etcd"], request)


def test_the_newest_etcd_reuses_leases_and_keeps_none_for_a_rewritten_record(stack):
    deployment = stack.enter_context(contextlib.closing(consensus_deployments.Etcd37()))
    client = stack.enter_context(quorlock.Client(deployment.url(deployment.hosts(deployment.seeds())), password=PASSWORD, wait=30))

    def leases_after_run(tick):
        client.scheduled("report", every=60).at(datetime(2026, 1, 1, 0, tick, tzinfo=UTC)).run(lambda _: None)
        return {lease["id"] for lease in deployment.store.ctl("lease", "list")["leases"]}

    first = leases_after_run(0)
    last = [leases_after_run(tick) for tick in range(1, 6)][-1]
    # Only the record's lease is new. Those of the lock and of the client's registration are the same.
    assert (len(last), len(last - first)) == (len(first), 1)


@pytest.mark.parametrize("event, backend", [parameters("healthy and idle", backend) for backend in BACKENDS])
def test_a_healthy_idle_system_stays_within_its_budget_and_logs_nothing(event, backend, request, stack):
    fixtures = ["routes_library", "idle_deployments", "tmp_path", "record_property"]
    routes_library, idle_deployments, tmp_path, record_property = map(request.getfixturevalue, fixtures)
    deployment = stack.enter_context(contextlib.closing(idle_deployments.pop(BACKENDS[backend], None) or BACKENDS[backend]()))
    deployment.reset()
    deployment.set_password(PASSWORD)
    network = stack.enter_context(Network(deployment.ports))
    application = Application(routes_library, tmp_path, network.environment("near", deployment.seeds()))
    stack.callback(application.kill)
    urls, name = deployment.url(deployment.hosts(deployment.seeds())), deployment.lock_name("leader")
    application.run(f"calls = []; credentials = lambda: calls.append(1) or {PASSWORD!r}")
    application.run(f"holder, waiter, idle = (quorlock.Client({urls!r}, credentials=credentials, wait=600) for _ in range(3))")
    application.run(f"idle.acquire({name!r}).release(); lease = holder.acquire({name!r})")
    application.run(f"threading.Thread(target=waiter.acquire, args=[{name!r}]).start()")

    def totals():
        logins, calls = application.value("attempts.value, len(calls)")
        return {"Logins": logins, "Requests": network.requests("near"), "Calls of `credentials`": calls}

    # These are the time in which the clients settle and the measured minute. Nothing on the wire marks their ends.
    time.sleep(15)
    before, complaints = totals(), deployment.complaints()
    time.sleep(60)
    used = {what: total - before[what] for what, total in totals().items()}
    record_property("result", f"{backend:10} {event:30} {used}")
    assert {what: count for what, count in used.items() if count > read_budgets()[what, backend]} == {}
    assert (application.value("lease.held"), application.err) == (True, "")
    assert [line for line in deployment.complaints() if line not in complaints] == []


def check_event(event, backend, kind, expected, request):
    fixtures = ["disk", "routes_library", "idle_deployments", "tmp_path", "record_property"]
    disk, routes_library, idle_deployments, tmp_path, record_property = map(request.getfixturevalue, fixtures)
    deployment = idle_deployments.pop(kind, None) or kind()
    run = Run(deployment, disk, routes_library, tmp_path)
    try:
        deployment.reset()
        run.perform(EVENTS[event])
        if kind.IS_REUSED:
            idle_deployments[kind] = deployment
    finally:
        if kind not in idle_deployments:
            deployment.close()
        RECORDS.mkdir(exist_ok=True)
        (RECORDS / f"{slug(event, backend)}.jsonl").write_text("".join(f"{json.dumps(record)}\n" for record in run.records))

    outage = max((ended - began for began, ended in run.outages), default=0)
    check_verdict(event, backend, judge(run, expected.delay), expected, run.began, outage, record_property)


def check_verdict(event, backend, verdict, expected, began, outage, record_property):
    figures = ", ".join(f"{value:.1f} {what}" for what, value in verdict.figures.items())
    result = f"{backend:10} {event:30} outage {outage:4.1f} s, delay {verdict.delay:4.1f} s, {figures}"
    record_property("result", " ".join([result, *verdict.faults]))
    details = [result, f"began at {began:.1f}", *(f"{fault}: {instance}" for fault, instance in verdict.faults.items())]
    (RECORDS / f"{slug(event, backend)}.txt").write_text("\n  ".join(details) + "\n")
    unexpected = {fault: instance for fault, instance in verdict.faults.items() if fault not in expected.faults}
    assert not unexpected, f"the records are in {RECORDS}"


@pytest.mark.parametrize("backend", ["MySQL 9", "etcd"])
def test_the_only_attempt_of_a_new_client_succeeds_on_a_slow_disk(backend, disk, stack):
    """These two backends sync most often for a first lock."""
    deployment = stack.enter_context(contextlib.closing(BACKENDS[backend]()))
    url = deployment.url(deployment.hosts(deployment.seeds()))
    first, second = (stack.enter_context(quorlock.Client(url, password=PASSWORD)) for _ in range(2))
    first.acquire("job", wait=30).release()
    stack.callback(setattr, disk, "latency", 0)
    disk.latency = SYNC_LATENCY
    assert second.try_acquire("job")


def test_a_crowd_is_served_on_etcd_with_a_slow_disk(disk, stack, record_property):
    """Two clients have a hundred waiters each, and the disk is slow from before they join."""
    deployment = stack.enter_context(contextlib.closing(BACKENDS["etcd"]()))
    url, fences = deployment.url(deployment.hosts(deployment.seeds())), []

    async def take_turn(client):
        async with client.lock("job") as lease:
            fences.append(lease.fence)

    async def main():
        async with quorlock.AsyncClient(url, password=PASSWORD) as first, quorlock.AsyncClient(url, password=PASSWORD) as second:
            for client in (first, second):
                await take_turn(client)
            disk.latency = SYNC_LATENCY
            waiters = asyncio.gather(*(take_turn(client) for _ in range(100) for client in (first, second)))
            began = asyncio.get_running_loop().time()
            async with asyncio.timeout(120):
                while len(fences) < 2 + 10 and not waiters.done():
                    await asyncio.sleep(0.1)
            record_property("result", f"etcd, a crowd on a slow disk: 10 turns in {asyncio.get_running_loop().time() - began:.1f} s")
            disk.latency = 0
            await waiters

    stack.callback(setattr, disk, "latency", 0)
    asyncio.run(main())
    assert fences == sorted(set(fences)) and len(fences) == 202
