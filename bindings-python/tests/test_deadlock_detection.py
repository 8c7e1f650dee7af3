"""A caller that would wait for its own lock gets a `DeadlockError`, and no other caller does."""

import asyncio
import contextlib
import gc
import threading
from collections.abc import Callable, Generator
from typing import Any

import pytest

import quorlock
from quorlock import AsyncClient, Client, DeadlockError, LockBusyError, _blocks


def test_waiting_for_a_lock_that_the_caller_holds_raises_immediately(url: str) -> None:
    client = quorlock.Client(url, server_timeout=1, wait=60)
    writing, permits = client.rw_lock("prices").write, client.semaphore("pool", 2)
    nested: list[tuple[Any, Callable[[], Any]]] = [
        (client.lock("a"), client.lock("a").acquire),
        (client.lock("a"), client.lock("a").__enter__),
        (client.lock("a"), client.locked("a")(lambda: None)),
        (client.lock("a"), lambda: client.run_once("a", keep=60).run(lambda lease: None)),
        (writing(), writing().acquire),
        (writing(), client.rw_lock("prices").read().acquire),
        (client.rw_lock("prices").read(), writing().acquire),
        (permits, client.semaphore("pool", 2, n=2).acquire),
    ]
    for outer, inner in nested:
        with outer, pytest.raises(DeadlockError, match="would wait for itself"):
            inner()
    with pytest.raises(DeadlockError):
        client.run_once("a", keep=60).run(lambda lease: client.acquire("a"))
    with client.election("a").campaign(), pytest.raises(DeadlockError):
        client.election("a").campaign()
    client.close()


def test_nesting_is_allowed_while_permits_or_read_access_remain(client: quorlock.Client, other: quorlock.Client) -> None:
    with client.semaphore("pool", 2), client.semaphore("pool", 2):
        pass
    prices = client.rw_lock("prices")
    with prices.read():
        with prices.read():
            pass
        # A writer that waits for the first reader blocks a second reader.
        writer = threading.Thread(target=lambda: other.rw_lock("prices").write(wait=60).acquire().release())
        writer.start()
        while (reader := prices.read().try_acquire()) is not None:
            reader.release()
        with pytest.raises(DeadlockError):
            prices.read().acquire()
    writer.join(60)
    assert not writer.is_alive()


def test_a_block_that_another_thread_or_task_can_end_is_no_deadlock(client: quorlock.Client, url: str) -> None:
    def order(wait: float) -> Generator[None]:  # like a FastAPI dependency
        with client.lock("a", wait=wait):
            yield

    # This thread enters a second block, while another thread ends the first.
    first, second = order(60), order(60)
    next(first)
    ending = threading.Timer(0.05, lambda: next(first, None))
    ending.start()
    next(second)
    second.close()
    ending.join()

    with contextlib.ExitStack() as stack:
        stack.enter_context(client.lock("a"))
        with pytest.raises(LockBusyError) as busy:
            stack.enter_context(client.lock("a", wait=0.5))
        assert not isinstance(busy.value, DeadlockError)

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as client:
            jobs = set()
            for _ in range(4):
                stack = contextlib.AsyncExitStack()
                await stack.enter_async_context(client.semaphore("pool", 2))
                jobs.add(asyncio.create_task(stack.aclose()))
            await asyncio.gather(*jobs)

    asyncio.run(main())


@pytest.mark.quick
def test_an_abandoned_block_is_no_deadlock(client: quorlock.Client) -> None:
    def forgets() -> None:
        lock = client.lock("a", ttl=0.3, wait=10)
        lock.__enter__()

    forgets()
    gc.collect()
    assert client.acquire("a", wait=60).release() and _blocks.around() == []


@pytest.mark.quick
def test_other_threads_expiring_leases_and_bare_leases_are_no_deadlock(client: quorlock.Client) -> None:
    with client.lock("a"):
        assert client.try_acquire("a") is None
        with pytest.raises(LockBusyError) as busy:
            client.acquire("a", wait=0)
        assert not isinstance(busy.value, DeadlockError)
        taken = threading.Thread(target=lambda: client.acquire("a", wait=60).release())
        taken.start()
    taken.join(60)
    assert not taken.is_alive(), "another thread may wait for the lock"
    with pytest.raises(quorlock.LockLostError), client.lock("b", ttl=0.5, renew=False):
        assert client.acquire("b", wait=60).release()
    # Any thread may release a lease that belongs to no block, so the call waits. Its error then names the holder.
    lease = client.acquire("c")
    with pytest.raises(LockBusyError, match="this client already holds it"):
        client.acquire("c", wait=0.5)
    lease.release()


def test_a_task_that_waits_for_its_own_lock_raises_and_its_child_waits(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as client:
            async with client.lock("a"):
                with pytest.raises(DeadlockError):
                    await client.acquire("a")
                waiting = asyncio.create_task(client.acquire("a"))
                await asyncio.sleep(0)
            await (await waiting).release()

    asyncio.run(main())


def test_the_blocking_client_refuses_to_deadlock_its_event_loop(client: Client) -> None:
    async def main() -> None:
        entered, done = asyncio.Event(), asyncio.Event()

        async def holder() -> None:
            with client.lock("a"), client.semaphore("pool", 2):
                entered.set()
                await done.wait()

        task = asyncio.create_task(holder())
        await entered.wait()
        waits: list[Callable[[], object]] = [
            client.lock("a").acquire,
            client.lock("a", reentrant=True).acquire,
            client.lock_all(["0", "a"]).acquire,
            client.semaphore("pool", 2, n=2).acquire,
            client.election("a").campaign,
            client.locked("a", busy="skip")(lambda: None),
            client.run_once("a", keep=0, busy="skip")(lambda: None),
        ]
        for wait in waits:
            with pytest.raises(DeadlockError, match="use AsyncClient"):
                wait()
        # These calls end without the holder.
        assert client.try_acquire("a") is None
        with client.lock("b"), client.semaphore("pool", 2):
            pass
        waiter = asyncio.create_task(asyncio.to_thread(lambda: client.acquire("a").release()))
        done.set()
        await asyncio.gather(task, waiter)

    asyncio.run(main())


def test_a_possible_deadlock_of_the_event_loop_is_logged(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    async def second() -> None:
        with pytest.raises(LockBusyError):
            client.acquire("a", wait=0.5)

    async def main() -> None:
        lease = client.acquire("a")
        await asyncio.create_task(second())
        lease.release()

    asyncio.run(main())
    assert "use AsyncClient" in caplog.text


def test_skip_does_not_hide_a_deadlock(client: Client, url: str) -> None:
    with client.lock("a"):
        with pytest.raises(DeadlockError):
            client.locked("a", busy="skip")(lambda: 1)()
        with pytest.raises(DeadlockError):
            client.run_once("a", keep=0, busy="skip").run(lambda lease: 1)
        assert client.locked("a", wait=0, busy="skip")(lambda: 1)() is None

    async def work() -> None:
        raise AssertionError("must not run")

    async def main() -> None:
        async with AsyncClient(url) as client, client.lock("a"):
            with pytest.raises(DeadlockError):
                await client.locked("a", busy="skip")(work)()
            with pytest.raises(DeadlockError):
                await client.run_once("a", keep=0, busy="skip")(work)()

    asyncio.run(main())
