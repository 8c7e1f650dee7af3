"""Several locks at once, semaphores, readers and writers: what only Python has. What they mean is in tests/conformance."""

import asyncio
import copy
import gc
import os
import pickle
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest
from bed import until

import quorlock
from quorlock import AsyncClient, AsyncLease, ClosedError, InvalidArgumentError, LockLostError

Keys = Callable[[], list[str]]
Fork = Callable[[Callable[[], object]], int]


def test_several_locks_are_one_lease(client: quorlock.Client, other: quorlock.Client, keys: Keys) -> None:
    with client.lock_all(name for name in ("b", "a")) as lease:
        assert (lease.names, lease.name) == (["b", "a"], "b")
        assert keys() == ["lock:{a}", "lock:{b}"]
        assert other.lock_all(["c", "a"]).try_acquire() is None
    assert keys() == []
    with client.lock_all("ab") as lease:
        assert lease.names == ["ab"], "a str is one name, not its letters"
    with client.lock("a") as lease:
        assert lease.names == ["a"]


def test_threads_that_name_locks_in_any_order_do_not_block_each_other(client: quorlock.Client) -> None:
    fences: list[int] = []

    def work(names: list[str]) -> None:
        for _ in range(20):
            with client.lock_all(names, wait=60) as lease:
                fences.append(lease.fence)

    orders = ["a", "b"], ["b", "a"], ["b", "c"], ["c", "a"]
    threads = [threading.Thread(target=work, args=(names,)) for names in orders]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(fences) == 80


@pytest.mark.quick
def test_the_loss_of_one_of_several_ends_the_block(
    client: quorlock.Client, other: quorlock.Client, url: str, keys: Keys
) -> None:
    with pytest.raises(LockLostError), client.lock_all(["a", "b", "c"], ttl=0.6) as lease:
        other.break_lock("b")
        assert lease.wait_lost(5) and lease.lost_reason == "taken"
    until(lambda: keys() == [])

    async def main() -> None:
        async with AsyncClient(url) as client:
            with pytest.raises(LockLostError):
                async with client.lock_all(["a", "b", "c"], ttl=0.6):
                    await asyncio.to_thread(other.break_lock, "c")
                    await asyncio.sleep(60)
            await asyncio.to_thread(until, lambda: keys() == [])

    begin = time.monotonic()
    asyncio.run(main())
    assert time.monotonic() - begin < 30, "the block was cancelled"


def test_threads_share_a_semaphore(client: quorlock.Client) -> None:
    pool = client.semaphore("pool", 3, label="worker")
    inside = most = 0
    counting = threading.Lock()
    full = threading.Barrier(3)

    def work(first: bool) -> None:
        nonlocal inside, most
        with pool:
            with counting:
                inside += 1
                most = max(most, inside)
            if first:
                full.wait(30)
            with counting:
                inside -= 1

    threads = [threading.Thread(target=work, args=(number < 3,)) for number in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    threads = [threading.Thread(target=work, args=(False,)) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert (inside, most) == (0, 3)


def test_a_semaphore_is_a_lock_that_knows_its_holders(client: quorlock.Client, url: str) -> None:
    pool = client.semaphore("pool", 2, label="me")
    assert isinstance(pool, quorlock.Lock) and pool.name == "pool" and pool.holders() == []
    with pool, pool:
        assert pool.try_acquire() is None
        one, two = pool.holders()
        assert one == two and (one.pid, one.label, one.language) == (os.getpid(), "me", "python")

        async def main() -> None:
            async with AsyncClient(url) as client:
                pool = client.semaphore("pool", 3)
                async with pool:
                    assert sorted(holder.label or "" for holder in await pool.holders()) == ["", "me", "me"]
                    assert await pool.try_acquire() is None

        asyncio.run(main())
    assert pool.holders() == []


def test_a_writer_becomes_a_reader(client: quorlock.Client, other: quorlock.Client, url: str) -> None:
    cache = client.rw_lock("cache")
    assert cache.name == "cache" and repr(cache) == "<quorlock.RwLock 'cache'>"
    with cache.write(ttl=10) as writer:
        assert other.rw_lock("cache").read().try_acquire() is None
        with writer.downgrade() as reader:
            assert not writer.held and not writer.lost and reader.fence == writer.fence
            assert 8 < reader.remaining < 10
            with other.rw_lock("cache").read(wait=5):
                assert cache.write().try_acquire() is None
    with client.lock("cache") as lease, pytest.raises(InvalidArgumentError, match="^lease = "):
        lease.downgrade()

    async def main() -> None:
        async with AsyncClient(url) as client:
            cache = client.rw_lock("cache")
            async with cache.write(wait=5) as writer:
                async with await writer.downgrade() as reader, cache.read(wait=5):
                    assert isinstance(reader, AsyncLease) and reader.held and not writer.held
            async with cache.write(wait=5):
                pass

    asyncio.run(main())


def test_a_collected_lease_warns(client: quorlock.Client, url: str) -> None:
    for lock in (client.lock_all(["a", "b"]), client.semaphore("a", 1), client.rw_lock("a").read()):
        lease: Any = lock.acquire()
        with pytest.warns(ResourceWarning, match='quorlock lease "a" was never released'):
            del lease
            gc.collect()
    writer = client.rw_lock("b").write().acquire()
    lease = writer.downgrade()
    del writer
    gc.collect()
    with pytest.warns(ResourceWarning, match='quorlock lease "b" was never released'):
        del lease
        gc.collect()


WRONG: list[tuple[str, str, tuple[Any, ...], dict[str, Any]]] = [
    *(("lock_all", "names", (names,), {}) for names in ([], ["a", "b", "a"], 5, None, ["a"] * 1001)),
    ("lock_all", "names", (["a", 5],), {}),
    ("lock_all", "name", (["a", ""],), {}),
    ("lock_all", "ttl", (["a"],), {"ttl": 0}),
    ("semaphore", "name", ("", 1), {}),
    *(("semaphore", "permits", ("a", permits), {}) for permits in (0, -1, 2**32, True, 1.0, "1", None)),
    ("semaphore", "wait", ("a", 1), {"wait": "5"}),
    ("rw_lock", "name", (5,), {}),
    ("rw_lock", "name", ("",), {}),
]


@pytest.mark.parametrize("kind", [quorlock.Client, AsyncClient])
def test_what_is_wrong_is_told_by_name(kind: Any) -> None:
    client = kind("redis://127.0.0.1:1")
    for verb, parameter, args, options in WRONG:
        with pytest.raises(InvalidArgumentError, match=f"^{parameter} = "):
            getattr(client, verb)(*args, **options)
    for take in (client.rw_lock("a").read, client.rw_lock("a").write):
        with pytest.raises(InvalidArgumentError, match="^label = "):
            take(label=5)
        with pytest.raises(TypeError):
            take(5)
    for verb, args in {"lock_all": (["a"], 5), "semaphore": ("a", 1, 5)}.items():
        with pytest.raises(TypeError):
            getattr(client, verb)(*args)
    with pytest.raises(InvalidArgumentError, match="^semaphore = .*one server"):
        kind(["redis://a", "redis://b", "redis://c"]).semaphore("a", 1)


def test_they_work_in_a_forked_child(client: quorlock.Client, fork: Fork) -> None:
    pool, cache = client.semaphore("pool", 2), client.rw_lock("cache")
    with pool as permit, cache.read(), client.lock_all(["a", "b"]) as both:

        def child() -> None:
            for lease in (permit, both):
                assert not lease.held
                with pytest.raises(ClosedError):
                    lease.confirm()
            with pool, cache.read():
                assert len(pool.holders()) == 2 and client.lock_all(["b", "c"]).try_acquire() is None

        assert os.waitstatus_to_exitcode(os.waitpid(fork(child), 0)[1]) == 0
        permit.confirm()
        both.confirm()


def test_they_belong_to_the_process(client: quorlock.Client) -> None:
    for thing in (client.lock_all(["a"]), client.semaphore("a", 1), client.rw_lock("a")):
        for copying in (pickle.dumps, copy.copy):
            with pytest.raises(TypeError, match="cannot be copied or pickled"):
                copying(thing)
