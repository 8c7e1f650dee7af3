"""`within=lease` with Python's blocks, threads and tasks. The scenarios cover what all languages share."""
# mypy: allow-untyped-defs, allow-untyped-calls

import asyncio
import concurrent.futures.thread
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

import quorlock
from quorlock import AsyncClient, Client, InvalidArgumentError, LockBusyError, LockLostError


def test_any_thread_enters_within_the_lease(client, keys):
    def audit(outer):
        with client.lock("order", within=outer) as inner:
            return inner.fence, client.locked("order", within=inner)(lambda: quorlock.current_lease().fence)()

    with ThreadPoolExecutor(1) as pool, client.lock("order") as lease:
        assert audit(lease) == pool.submit(audit, lease).result() == (lease.fence, lease.fence)
        lease.confirm()
    assert keys() == []
    with pytest.raises(InvalidArgumentError, match="within = .*released"):
        audit(lease)


def test_a_loss_cancels_the_outer_block_and_the_nested_one(url, other):
    async def main():
        client, entered = AsyncClient(url), asyncio.Event()

        async def nested(outer):
            async with client.lock("order", within=outer):
                entered.set()
                await asyncio.Future()

        with pytest.raises(LockLostError):
            async with client.lock("order", ttl=3) as lease:
                child = asyncio.create_task(nested(lease))
                await entered.wait()
                other.break_lock("order")
                await asyncio.Future()
        with pytest.raises(LockLostError):
            await child
        await client.close()

    asyncio.run(main())


@pytest.mark.parametrize("value", ["order", True, 7])
def test_within_must_be_a_lease(client, value):
    for call in (client.lock, client.acquire, client.election, lambda name, within: client.run_once(name, keep=1, within=within)):
        with pytest.raises(InvalidArgumentError, match="within = .*must be a lease"):
            call("order", within=value)


def test_a_reentrant_caller_on_another_thread_is_advised_to_pass_the_lease(client):
    with ThreadPoolExecutor(1) as pool, client.lock("order", reentrant=True), pytest.raises(LockBusyError) as busy:
        pool.submit(client.acquire, "order", reentrant=True, wait=0.3).result()
    assert "`within`" in str(busy.value) and "not reentrant" not in str(busy.value)


def test_reentrant_fails_if_it_cannot_tell_a_pools_calls_apart(client, keys, monkeypatch):
    monkeypatch.delattr(concurrent.futures.thread, "_WorkItem")
    with pytest.raises(quorlock.InternalError, match="_WorkItem.run.*within="):
        client.acquire("order", reentrant=True)
    assert keys() == []


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_clients_methods_can_be_patched(kind):
    client = kind("memory://patch")
    with mock.patch.object(client, "lock", return_value="patched"):
        assert client.lock("order") == "patched"
