"""Who may enter a reentrant lock again. The rules that all languages share are in tests/conformance/reentrant*.scenario."""

import asyncio
import contextlib
import contextvars
import gc
import os
import threading
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor

import pytest
from bed import Bed, finish, python, until

import quorlock
from quorlock import AsyncClient, Client, DeadlockError, LockBusyError, LockLostError


def test_nested_blocks_and_decorators_make_no_server_call(client: Client, other: Client, bed: Bed) -> None:
    @client.locked("a", reentrant=True)
    def descend(depth: int) -> list[int]:
        return [quorlock.current_lease().fence, *(descend(depth - 1) if depth else [])]

    lock = client.lock("a", reentrant=True)
    with lock as outer:
        bed.ask("monitor", 0, "start")
        with lock as inner, client.acquire("a", reentrant=True):
            assert descend(3) == [outer.fence] * 4
        attempt = client.try_acquire("a", reentrant=True)
        assert attempt is not None and attempt.release()
        assert [command for command in bed.commands(0) if "lock:{a}" in command] == []
        assert outer.held and not inner.held and other.try_acquire("a") is None
        with pytest.raises(DeadlockError):
            client.acquire("a")
    assert not client.inspect("a").held
    assert (client.stats().acquired, client.stats().released) == (1, 1)


def test_an_exception_leaves_only_its_own_level(client: Client) -> None:
    with client.lock("a", reentrant=True) as outer:
        with pytest.raises(KeyError), client.lock("a", reentrant=True):
            raise KeyError
        outer.confirm()


def test_another_thread_is_excluded_even_with_a_copy_of_the_context(client: Client) -> None:
    lock = client.lock("a", reentrant=True)
    with lock, ThreadPoolExecutor(1) as pool:
        assert pool.submit(lock.try_acquire).result() is None
        assert pool.submit(contextvars.copy_context().run, lock.try_acquire).result() is None


def test_requests_that_share_a_pool_thread_exclude_each_other(client: Client) -> None:
    def dependency() -> Generator[None]:  # FastAPI runs each step in a copy of the request's context
        with client.lock("a", reentrant=True, wait=0):
            yield

    first = dependency()
    contextvars.copy_context().run(next, first)
    with pytest.raises(LockBusyError):
        contextvars.copy_context().run(next, dependency())
    contextvars.copy_context().run(first.close)
    assert not client.inspect("a").held
    with contextlib.contextmanager(dependency)(), contextlib.contextmanager(dependency)():
        assert client.inspect("a").held


def test_calls_that_share_an_executor_thread_exclude_each_other(client: Client) -> None:
    lock = client.lock("a", reentrant=True, wait=0)

    def nested() -> bool:
        with lock as outer, lock as inner:
            return outer.fence == inner.fence

    async def main(pool: ThreadPoolExecutor) -> None:
        loop = asyncio.get_running_loop()
        with await loop.run_in_executor(pool, lock.acquire):
            assert await loop.run_in_executor(pool, lock.try_acquire) is None

    with ThreadPoolExecutor(1) as pool:
        asyncio.run(main(pool))
        with pool.submit(lock.acquire).result(), pytest.raises(LockBusyError):
            pool.submit(nested).result()
        assert pool.submit(nested).result()


def test_a_forked_child_is_another_owner(client: Client, fork: Callable[[Callable[[], object]], int]) -> None:
    lock = client.lock("a", reentrant=True)
    with lock as lease:
        child = fork(lambda: 0 if lock.try_acquire() is None else 1)
        assert os.waitpid(child, 0)[1] == 0
        lease.confirm()


def test_greenlets_are_separate_owners(url: str) -> None:
    program = """
import contextvars, sys, quorlock
lock = quorlock.Client(sys.argv[1]).lock("a", reentrant=True)
with lock:
    import greenlet
    child = greenlet.greenlet(lock.try_acquire)
    child.gr_context = contextvars.copy_context()
    assert child.switch() is None
    with lock:
        pass
def nested():
    with lock as outer, lock as inner:
        return outer.fence == inner.fence
print(greenlet.greenlet(nested).switch())
"""
    assert finish(python(program, url)) == ("True\n", "")


def test_trio_tasks_are_separate_owners(url: str) -> None:
    program = """
import sys, quorlock, trio
lock = quorlock.Client(sys.argv[1]).lock("a", reentrant=True, wait=0)
async def child():
    print(lock.try_acquire())
async def main():
    with lock as outer, lock as inner:
        print(outer.fence == inner.fence)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(child)
        print(await trio.to_thread.run_sync(lock.try_acquire))
with lock, lock:  # outside trio.run
    pass
trio.run(main)
"""
    assert finish(python(program, url)) == ("True\nNone\nNone\n", "")


def test_tasks_that_use_the_blocking_client_are_separate_owners(client: Client) -> None:
    lock = client.lock("a", reentrant=True)

    async def child() -> object:
        return lock.try_acquire()

    async def main() -> None:
        with lock, lock:
            assert await asyncio.create_task(child()) is None

    asyncio.run(main())


def test_child_tasks_wait_for_the_holder_and_for_each_other(url: str, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            lock = client.lock("a", reentrant=True)

            async def child() -> int:
                async with lock as outer, lock as inner:
                    await inner.confirm()
                    return outer.fence

            async with lock as lease:
                children = [asyncio.create_task(child()) for _ in range(2)]
                while (await client.inspect("a")).waiters < 2:
                    assert not any(task.done() for task in children)
            assert len({lease.fence, *await asyncio.gather(*children)}) == 3

    asyncio.run(main())
    assert caplog.text.count("belongs to the task or thread that started this one") == 2


def test_cancellation_leaves_every_level(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            lock = client.lock("a", reentrant=True)
            async with lock as outer:
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(0), lock:
                        await asyncio.Event().wait()
                await outer.confirm()
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(None) as timeout, lock, lock, lock:
                    timeout.reschedule(0)
                    await asyncio.Event().wait()
            assert not (await client.inspect("a")).held

    asyncio.run(main())


@pytest.mark.parametrize("inside", [True, False])
def test_a_loss_cancels_the_task_at_any_level(url: str, other: Client, inside: bool) -> None:
    async def lose(lease: quorlock.AsyncLease) -> None:
        other.break_lock("a")
        with contextlib.suppress(LockLostError):
            await lease.confirm()
        await asyncio.Event().wait()

    async def main() -> None:
        async with AsyncClient(url) as client:
            lock = client.lock("a", reentrant=True)
            with pytest.raises(LockLostError):
                async with asyncio.timeout(60), lock as outer:
                    async with lock as inner:
                        if inside:
                            await lose(inner)
                    await lose(outer)
            assert outer.lost and inner.lost == inside
            task = asyncio.current_task()
            assert task is not None and task.cancelling() == 0

    asyncio.run(main())


def test_releasing_a_level_wakes_only_its_own_watcher(client: Client) -> None:
    with client.lock("a", reentrant=True) as outer:
        inner = client.acquire("a", reentrant=True)
        watcher = threading.Thread(target=inner.wait_lost)
        watcher.start()
        inner.release()
        until(lambda: not watcher.is_alive(), 30)
        assert outer.held


def test_a_forgotten_level_keeps_the_lock(client: Client) -> None:
    with client.lock("a", reentrant=True) as outer:
        with pytest.warns(ResourceWarning, match="never released"):
            client.acquire("a", reentrant=True)
            gc.collect()
        outer.confirm()
    assert client.inspect("a").held and client.stats().holding == 1


def test_a_read_lock_cannot_be_upgraded(client: Client) -> None:
    prices = client.rw_lock("prices")
    with prices.read(reentrant=True):
        assert prices.write(reentrant=True).try_acquire() is None
        with pytest.raises(DeadlockError, match="cannot be upgraded"):
            prices.write(reentrant=True).acquire()


def test_a_semaphore_cannot_be_reentrant(client: Client) -> None:
    with pytest.raises(TypeError, match="only locks, multi-locks and read-write locks can be reentrant"):
        client.semaphore("pool", 2, reentrant=True)  # type: ignore[arg-type]
