"""`wait_wanted`, as far as it depends on Python. The scenarios `wanted*` have the rest."""
# mypy: ignore-errors

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from bed import line, python, until

import quorlock

WAITER = "import sys, quorlock; client = quorlock.Client(sys.argv[1]); client.acquire('chat').release(); print('acquired')"


@pytest.mark.parametrize("timeout", ["5", -1, float("nan"), True])
def test_a_bad_timeout_is_refused(client, timeout):
    with client.lock("chat") as lease, pytest.raises(quorlock.InvalidArgumentError, match="timeout"):
        lease.wait_wanted(timeout)


def test_a_loop_that_asks_between_its_steps_stops_for_another_process(url, client):
    with client.lock("chat") as lease:
        assert lease.wait_wanted(0) is False
        waiter = python(WAITER, url)
        until(lambda: lease.wait_wanted(0), 60)
        assert lease.held
    with waiter:
        assert line(waiter) == "acquired"


def test_a_killed_waiter_does_not_count_although_inspect_lists_it(bed, url, client):
    with client.lock("chat") as lease:
        with python(WAITER, url) as waiter:
            until(lambda: client.inspect("chat").waiters == 1, 60)
            waiter.kill()
        until(lambda: bed.cmd(0, "PUBSUB", "CHANNELS") == [], 60)
        assert not lease.wait_wanted(0.1)
        assert client.inspect("chat").waiters == 1


def test_a_release_ends_the_wait_of_another_thread(client):
    with ThreadPoolExecutor() as pool:
        with client.lock("chat") as lease:
            wanted = pool.submit(lease.wait_wanted)
        assert wanted.result(60) is False


def test_a_forked_child_cannot_ask_but_counts_as_a_waiter(client, fork):
    def child():
        with pytest.raises(quorlock.ClosedError, match="fork"):
            lease.wait_wanted()
        client.acquire("chat", wait=60).release()

    with client.lock("chat") as lease:
        assert not lease.wait_wanted(0)
        pid = fork(child)
        assert lease.wait_wanted(60)
    assert os.waitpid(pid, 0)[1] == 0


@pytest.mark.parametrize("in_memory", [False, True])
def test_the_newest_of_several_runs_wins_and_none_overlap(url, in_memory):
    async def run(client, number, events):
        async with client.lock("chat") as lease:
            if number == 0:
                # A cancelled question must not end the watch.
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(lease.wait_wanted(), 0.05)
            events.append(f"start {number}")
            if number == 0:
                await all_queued.wait()
            stopped = await lease.wait_wanted(0 if number else 60)
            events.append(f"{'stop' if stopped else 'finish'} {number}")

    async def main():
        async with quorlock.AsyncClient("memory://wanted" if in_memory else url, server_timeout=10) as client:
            events = []
            async with asyncio.TaskGroup() as runs, asyncio.timeout(60):
                for number in range(3):
                    runs.create_task(run(client, number, events))
                    while not events or (await client.inspect("chat")).waiters < number:
                        await asyncio.sleep(0.01)
                all_queued.set()
            return events

    all_queued = asyncio.Event()
    assert asyncio.run(main()) == ["start 0", "stop 0", "start 1", "stop 1", "start 2", "finish 2"]
