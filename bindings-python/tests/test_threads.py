"""Threads that share a client, a lock and a lease. `make test-free-threaded` runs these without the GIL."""

import asyncio
import contextlib
import contextvars
import gc
import importlib
import sys
import sysconfig
import threading
import types
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from bed import Bed, finish, python

import quorlock

Keys = Callable[[], list[str]]
THREADS = 16


@pytest.fixture(autouse=True)
def frequent_switches() -> Iterator[None]:
    """Make races likely with the GIL too."""
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    yield
    sys.setswitchinterval(interval)


def concurrently[T](work: Callable[[int], T]) -> list[T]:
    """Start `work(number)` in all threads at the same moment, and return the results."""
    barrier = threading.Barrier(THREADS, timeout=60)

    def run(number: int) -> T:
        barrier.wait()
        return work(number)

    with ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(run, range(THREADS)))


def in_a_thread[T](work: Callable[[], T]) -> T:
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(work).result()


def current_name() -> str | None:
    try:
        return quorlock.current_lease().name
    except LookupError:
        return None


def test_quorlock_does_not_enable_the_gil(url: str) -> None:
    code = """
import sys, quorlock
with quorlock.Client(sys.argv[1]).lock("a"):
    print(getattr(sys, "_is_gil_enabled", lambda: True)())
"""
    assert finish(python(code, url)) == (f"{not sysconfig.get_config_var('Py_GIL_DISABLED')}\n", "")


@pytest.mark.parametrize("reentrant", [False, True])
def test_one_lock_object_has_one_holder(client: quorlock.Client, keys: Keys, reentrant: bool) -> None:
    lock = client.lock("a", reentrant=reentrant)
    inside = threading.Lock()
    fences: list[int] = []

    def work(_: int) -> None:
        for _ in range(15):
            with lock as lease:
                assert inside.acquire(blocking=False)
                with lock if reentrant else contextlib.nullcontext(lease) as inner:
                    assert inner.fence == lease.fence
                lease.confirm()
                assert quorlock.current_lease() is lease
                fences.append(lease.fence)
                inside.release()
            assert not lease.held

    concurrently(work)
    assert fences == sorted(set(fences)) and len(fences) == 15 * THREADS
    assert keys() == []


@pytest.mark.parametrize("through_a_stack", [False, True])
def test_each_thread_releases_its_own_permit(client: quorlock.Client, through_a_stack: bool) -> None:
    semaphore = client.semaphore("a", THREADS)

    def work(_: int) -> None:
        for _ in range(25):
            if through_a_stack:
                with contextlib.ExitStack() as stack:
                    lease = stack.enter_context(semaphore)
                    lease.confirm()
            else:
                with semaphore as lease:
                    lease.confirm()
            assert not lease.held

    concurrently(work)
    assert semaphore.available() == THREADS


def test_one_lease_is_used_by_all_and_released_by_one(client: quorlock.Client, keys: Keys) -> None:
    def share(lease: quorlock.Lease) -> list[bool]:
        def work(number: int) -> bool:
            # The first thread to finish releases the lease while the others still use it.
            with contextlib.suppress(quorlock.ClosedError):
                for _ in range(number % 4):
                    lease.extend()
                    lease.confirm()
                    lease.ensure_held()
            assert lease.name in repr(lease) and lease.remaining >= 0 and not lease.lost
            released = lease.release()
            assert not lease.held
            return released

        return concurrently(work)

    for _ in range(10):
        assert share(client.acquire("a", wait=5)).count(True) == 1
    assert keys() == []


def test_all_threads_enter_one_lease(client: quorlock.Client, keys: Keys) -> None:
    lease = client.acquire("a")
    entered = threading.Barrier(THREADS, timeout=60)

    def work(_: int) -> None:
        with lease:
            assert quorlock.current_lease() is lease
            entered.wait()

    concurrently(work)
    assert keys() == []


def test_all_threads_are_notified_of_a_loss(client: quorlock.Client) -> None:
    lease = client.acquire("a")

    def work(number: int) -> bool:
        if number == 0:
            client.break_lock("a")
            with pytest.raises(quorlock.LockLostError):
                lease.confirm()
        return lease.wait_lost(30)

    assert all(concurrently(work))


def test_event_loops_and_threads_share_a_lock_while_garbage_is_collected(url: str, keys: Keys) -> None:
    shared = quorlock.AsyncClient(url, server_timeout=5)
    lock = shared.lock("a")
    fences: list[int] = []

    async def turns() -> None:
        for _ in range(5):
            async with lock as lease:
                fences.append(lease.fence)

    def work(number: int) -> None:
        if number == 0:
            for _ in range(5):
                gc.collect()
        elif number % 2:
            asyncio.run(turns())
        else:
            with quorlock.Client(url, server_timeout=5) as own, own.lock("a") as lease:
                fences.append(lease.fence)

    concurrently(work)
    asyncio.run(shared.close())
    assert fences == sorted(set(fences)) and len(fences) == 8 * 5 + 7
    assert keys() == []


def test_event_loops_without_readers_start_concurrently(url: str) -> None:
    class Loop(asyncio.SelectorEventLoop):
        """Like the default loop on Windows."""

        def add_reader(self, fd: Any, callback: Any, *args: Any) -> None:  # type: ignore[override]
            raise NotImplementedError

    client = quorlock.AsyncClient(url, server_timeout=5)

    def work(_: int) -> None:
        for _ in range(15):
            with asyncio.Runner(loop_factory=Loop) as runner:
                assert not runner.run(client.inspect("a")).held

    concurrently(work)
    asyncio.run(client.close())


def test_a_generator_that_another_thread_closes_releases_its_own_permit(client: quorlock.Client) -> None:
    """The garbage collector does this on any thread."""
    semaphore = client.semaphore("a", 3)

    def rows() -> Generator[quorlock.Lease]:
        with semaphore as lease:
            yield lease

    first, second = rows(), rows()
    of_first, of_second = next(first), next(second)
    with semaphore as own:
        in_a_thread(first.close)
        assert (of_first.held, of_second.held, own.held) == (False, True, True)
        second.close()
        assert (of_second.held, own.held) == (False, True)
    assert semaphore.available() == 3


def test_a_block_can_be_ended_without_a_python_caller(url: str) -> None:
    code = """
import atexit, sys, quorlock
lock = quorlock.Client(sys.argv[1]).lock("a")
lease = lock.__enter__()
atexit.register(lambda: print(lease.held))
atexit.register(lock.__exit__, None, None, None)
"""
    assert finish(python(code, url)) == ("False\n", "")


def test_a_with_statement_does_not_keep_its_frame(client: quorlock.Client) -> None:
    """The cycle would keep the lock held after a Ctrl-C just before `__exit__`."""
    with client.lock("a") as lease:
        assert lease._block is not None and sys._getframe() not in gc.get_referents(lease._block)


def test_a_new_thread_does_not_own_its_creators_lock(client: quorlock.Client) -> None:
    lock = client.lock("a", reentrant=True, wait=0)
    results: list[object] = []

    def child() -> None:
        results.append(lock.try_acquire())
        try:
            lock.acquire()
        except quorlock.LockBusyError as error:
            results.append(type(error))

    with lock:
        thread = threading.Thread(target=child)
        thread.start()
        thread.join()
        in_a_thread(child)
        context = contextvars.copy_context()
        in_a_thread(lambda: context.run(child))
    assert results == [None, quorlock.LockBusyError] * 3


@pytest.mark.parametrize("decorated", [False, True])
def test_a_pool_thread_does_not_keep_the_lease_under_which_it_started(client: quorlock.Client, decorated: bool) -> None:
    """An unrelated job would write with the fencing token of another lock."""

    async def in_a_task() -> str | None:
        return current_name()

    def job() -> list[str | None]:
        names = [current_name(), asyncio.run(in_a_task())]
        with client.lock("job"):
            return [*names, current_name(), asyncio.run(in_a_task())]

    def start_the_pool() -> None:
        assert pool.submit(job).result() == [None, None, "job", "job"]
        assert pool.submit(contextvars.copy_context().run, current_name).result() == "outer"
        assert asyncio.run(asyncio.to_thread(current_name)) == "outer"

    with ThreadPoolExecutor(1) as pool:
        if decorated:
            client.locked("outer")(start_the_pool)()
        else:
            with client.lock("outer"):
                start_the_pool()
        assert pool.submit(job).result() == [None, None, "job", "job"]
        assert pool.submit(lambda: asyncio.run(asyncio.to_thread(current_name))).result() is None
        assert pool.submit(lambda: contextvars.copy_context().run(current_name)).result() is None


def test_library_threads_do_not_keep_the_callers_context(bed: Bed) -> None:
    code = """
import contextvars, logging, queue, sys, quorlock
request = contextvars.ContextVar("request", default=None)
request.set("the first request")
seen = queue.Queue()
logger = logging.getLogger("quorlock")
logger.addFilter(lambda record: seen.put(request.get()))
logger.setLevel(logging.DEBUG)
quorlock.Client(sys.argv[1], credentials=lambda: print(request.get()) or "secret").acquire("a").release()
print(seen.get(timeout=30))
"""
    url = bed.server("--requirepass", "secret")
    output, errors = finish(python(code, url))
    assert (set(output.split("\n")), errors) == ({"None", ""}, "")


@pytest.mark.parametrize("module", ["greenlet", "gevent._hub_local", "gevent.monkey", "eventlet.hubs", "eventlet.patcher", "trio.lowlevel"])
def test_locks_work_while_another_thread_imports(client: quorlock.Client, monkeypatch: pytest.MonkeyPatch, module: str) -> None:
    """A module is in `sys.modules` before its code has run."""
    importlib.import_module("greenlet")
    monkeypatch.setitem(sys.modules, module, types.ModuleType(module))
    with client.lock("a", reentrant=True) as lease:
        assert lease.held
