"""Runs every event on every backend, and compares the result with the table in docs/backends.md."""

import asyncio
import contextlib
import json

import consensus_deployments
import pytest
import quorlock
import redis_deployments
import sql_deployments
from bed import ROOT
from databases import PASSWORD
from events import EVENTS, SYNC_LATENCY
from judge import judge
from run import Run
from table import Cell, read_table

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
RECORDS = ROOT / "target/operations"


def slug(event, backend):
    return f"{backend}-{event}".lower().replace(",", "").replace(" ", "_")


def test_the_table_has_exactly_the_cells_that_are_run():
    table = read_table()
    assert set(table) == {(event, backend) for event in EVENTS for backend in BACKENDS}
    assert {cell for cell, expected in table.items() if expected} == set(CELLS)


def parameters(event, backend):
    """The events of a deployment that is reused run in one process."""
    marks = [pytest.mark.xdist_group(slug("", backend))] if BACKENDS[backend].IS_REUSED else []
    return pytest.param(event, backend, id=slug(event, backend), marks=marks)


@pytest.mark.parametrize("event, backend", [parameters(*cell) for cell in CELLS])
def test_event(event, backend, request):
    check_event(event, backend, BACKENDS[backend], read_table()[event, backend], request)


def test_a_slow_disk_costs_no_lease_on_etcd_3_4(request):
    check_event("Slow disk", "etcd 3.4", consensus_deployments.Etcd34, Cell(30, set()), request)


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

    verdict = judge(run, expected.delay)
    outage = max((ended - began for began, ended in run.outages), default=0)
    figures = ", ".join(f"{value:.1f} {what}" for what, value in verdict.figures.items())
    result = f"{backend:10} {event:30} outage {outage:4.1f} s, delay {verdict.delay:4.1f} s, {figures}"
    record_property("result", " ".join([result, *verdict.faults]))
    details = [result, f"began at {run.began:.1f}", *(f"{fault}: {instance}" for fault, instance in verdict.faults.items())]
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
