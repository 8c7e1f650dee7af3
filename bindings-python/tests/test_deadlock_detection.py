"""What a caller is told of itself: that it waits for what it holds, and under which lease it runs."""

import asyncio
import contextlib
import gc
import threading
from collections.abc import Callable, Generator
from typing import Any

import pytest

import quorlock
from quorlock import AsyncClient, DeadlockError, LockBusyError, _blocks


def test_who_waits_for_itself_is_told_at_once(url: str) -> None:
    client = quorlock.Client(url, server_timeout=0.1, wait=60)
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


def test_who_has_room_beside_itself_comes_in(client: quorlock.Client, other: quorlock.Client) -> None:
    with client.semaphore("pool", 2), client.semaphore("pool", 2):
        pass
    prices = client.rw_lock("prices")
    with prices.read():
        with prices.read():
            pass
        # A writer that waits for the first reader lets no second one in.
        writer = threading.Thread(target=lambda: other.rw_lock("prices").write(wait=60).acquire().release())
        writer.start()
        while (reader := prices.read().try_acquire()) is not None:
            reader.release()
        with pytest.raises(DeadlockError):
            prices.read().acquire()
    writer.join(60)
    assert not writer.is_alive()


def test_a_block_that_somebody_else_can_end_is_waited_for(client: quorlock.Client, url: str) -> None:
    def order(wait: float) -> Generator[None, None, None]:  # as a dependency of FastAPI is written
        with client.lock("a", wait=wait):
            yield

    # The thread that has begun one begins another, while a second thread ends the first.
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
        async with AsyncClient(url, server_timeout=0.1) as client:
            jobs = set()
            for _ in range(4):
                stack = contextlib.AsyncExitStack()
                await stack.enter_async_context(client.semaphore("pool", 2))
                jobs.add(asyncio.create_task(stack.aclose()))
            await asyncio.gather(*jobs)

    asyncio.run(main())


@pytest.mark.quick
def test_a_forgotten_block_is_no_block(client: quorlock.Client) -> None:
    def forgets() -> None:
        lock = client.lock("a", ttl=0.3)
        lock.__enter__()

    forgets()
    gc.collect()
    assert client.acquire("a", wait=60).release() and _blocks.around() == []


@pytest.mark.quick
def test_others_wait_and_what_ends_by_itself_is_waited_for(client: quorlock.Client) -> None:
    with client.lock("a"):
        assert client.try_acquire("a") is None
        with pytest.raises(LockBusyError) as busy:
            client.acquire("a", wait=0)
        assert not isinstance(busy.value, DeadlockError)
        taken = threading.Thread(target=lambda: client.acquire("a", wait=60).release())
        taken.start()
    taken.join(60)
    assert not taken.is_alive(), "another thread waits rightly"
    with pytest.raises(quorlock.LockLostError), client.lock("b", ttl=0.5, renew=False):
        assert client.acquire("b", wait=60).release()
    # A lease that is no block's may be released by anybody, so it is waited for; then the error says whose it is.
    lease = client.acquire("c")
    with pytest.raises(LockBusyError, match="this client already holds it"):
        client.acquire("c", wait=0.5)
    lease.release()


def test_a_task_that_waits_for_itself(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url, server_timeout=0.1) as client:
            async with client.lock("a"):
                with pytest.raises(DeadlockError):
                    await client.acquire("a")
                waiting = asyncio.create_task(client.acquire("a"))
                await asyncio.sleep(0)
            await (await waiting).release()

    asyncio.run(main())


def test_decorated_functions_reach_their_lease(client: quorlock.Client, url: str) -> None:
    @client.run_once("job", keep=60)
    @client.locked("order")
    def pay() -> tuple[str, int]:
        lease = quorlock.current_lease()
        assert lease.held
        return lease.name, lease.fence

    name, fence = pay()
    assert name == "order" and fence > 0
    with pytest.raises(LookupError, match="decorated"):
        quorlock.current_lease()

    async def main() -> None:
        async with AsyncClient(url, server_timeout=0.1) as client:

            @client.locked(lambda name: name)
            async def name_of(name: str) -> str:
                await asyncio.sleep(0)
                return quorlock.current_lease().name

            names = [str(i) for i in range(5)]
            assert await asyncio.gather(*map(name_of, names)) == names

    asyncio.run(main())
