"""`memory://NAME`, and the faults that a test can inject into it."""

import asyncio
import subprocess
import sys
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest

import quorlock


@pytest.fixture
def memory() -> Iterator[quorlock.MemoryServer]:
    server = quorlock.MemoryServer("test")
    yield server
    server.reset()


def test_each_injected_fault_takes_effect(memory: quorlock.MemoryServer) -> None:
    with quorlock.Client(memory.url, server_timeout=0.5) as client:
        limit = client.rate_limit("a", limit=1, per=3600)
        memory.drop_answers(1)
        with pytest.raises(quorlock.UnavailableError):
            limit.take()
        assert not limit.take().allowed
        memory.clock_forward(timedelta(hours=1))
        assert limit.take().allowed
        lease = client.lock("a").acquire()
        memory.clock_back(600)
        assert client.inspect("a").remaining > 600
        memory.freeze()
        with pytest.raises(quorlock.UnavailableError):
            lease.confirm()
        memory.thaw()
        lease.confirm()
        memory.reset()
        assert not lease.held


def test_expiring_a_threads_lock_wakes_a_waiting_task(memory: quorlock.MemoryServer) -> None:
    async def main(held: quorlock.Lease) -> None:
        async with quorlock.AsyncClient(memory.url, server_timeout=5) as client:
            waiter = asyncio.ensure_future(client.lock("a", wait=20).acquire())
            while (await client.inspect("a")).waiters == 0 and not waiter.done():
                await asyncio.sleep(0.01)
            memory.expire("a")
            lease = await waiter
            assert lease.fence > held.fence and not held.held
            await lease.release()

    with quorlock.Client(memory.url) as client:
        asyncio.run(main(client.lock("a").acquire()))


def test_a_forked_child_has_a_server_of_its_own() -> None:
    program = """
import os, quorlock
lock = quorlock.Client("memory://").lock("a", wait=10)
with lock:
    if os.fork() == 0:
        os._exit(7 if lock.acquire().held else 1)
    assert os.waitstatus_to_exitcode(os.wait()[1]) == 7
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


def test_invalid_arguments_are_refused_by_name(memory: quorlock.MemoryServer) -> None:
    cases: list[tuple[str, Callable[[Any], object], object]] = [
        ("name", quorlock.MemoryServer, "a b"),
        ("name", memory.expire, ""),
        ("count", memory.drop_answers, -1),
        ("by", memory.clock_forward, -1),
    ]
    for parameter, call, wrong in cases:
        with pytest.raises(quorlock.InvalidArgumentError, match=f"{parameter} = "):
            call(wrong)


def test_an_expired_lease_reports_its_options_as_python_spells_them(memory: quorlock.MemoryServer) -> None:
    with quorlock.Client(memory.url, label="nightly") as client:
        lease = client.acquire("report", ttl=0.3, renew=False)
        assert lease.wait_lost(30)
        with pytest.raises(quorlock.LockLostError) as caught:
            lease.release()
    assert str(caught.value) == 'lease on "report" (label "nightly") expired after 0.3 s (ttl=0.3, renew=False)'


def test_names_and_status_work_in_memory(memory: quorlock.MemoryServer) -> None:
    with quorlock.Client(memory.url) as client, client.lock("größe/1"), client.lock("other"):
        assert client.names("größe/") == ["größe/1"]
        assert client.status("other").lock.held
