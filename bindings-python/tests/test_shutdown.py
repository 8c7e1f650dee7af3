"""`close` and its drain: which locks it frees, whom it admits, and when it waits."""
# mypy: allow-untyped-defs, allow-untyped-calls

import asyncio
import contextlib
import contextvars
import gc
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from bed import finish, line, python, until

import quorlock
from quorlock import AsyncClient, Client, ClosedError, LockLostError


def draining(client):
    """Wait until the client refuses a caller that holds nothing."""

    def refused():
        try:
            client.acquire("probe").release()
        except ClosedError:
            return True

    with ThreadPoolExecutor(1) as pool:
        until(lambda: pool.submit(refused).result(), 30)


@pytest.mark.parametrize("bare", [False, True])
def test_close_leaves_the_lock_of_a_thread_that_outlasts_the_drain(url, keys, bare):
    client, started, closed = Client(url), threading.Event(), threading.Event()

    def work():
        lease = client.acquire("order")
        with contextlib.nullcontext() if bare else lease:
            started.set()
            assert closed.wait(60) and lease.lost_reason == "closed"
        lease.release()

    with ThreadPoolExecutor(1) as pool:
        job = pool.submit(work)
        assert started.wait(60)
        client.close(drain=0.05)
        left = keys()
        closed.set()
        with pytest.raises(LockLostError):
            job.result()
    assert left == ["lock:{order}"] and keys() == []


def test_close_leaves_the_locks_of_blocks_and_of_bare_leases(url, keys):
    client = Client(url)
    bare = client.acquire("bare")
    with pytest.raises(LockLostError), client.lock("order"):
        client.close()
        assert keys() == ["lock:{bare}", "lock:{order}"] and bare.lost
    assert keys() == ["lock:{bare}"]
    with pytest.raises(LockLostError):
        bare.release()
    assert keys() == []


def test_close_leaves_the_lock_of_a_task_until_its_cleanup_has_ended(url, keys):
    async def main():
        client, started, closed = AsyncClient(url), asyncio.Event(), asyncio.Event()

        async def work():
            async with client.lock("order"):
                started.set()
                try:
                    await asyncio.Future()
                finally:
                    await closed.wait()

        job = asyncio.create_task(work())
        await started.wait()
        await client.close(drain=0.05)
        assert keys() == ["lock:{order}"]
        closed.set()
        with pytest.raises(LockLostError):
            await job
        assert keys() == []

    asyncio.run(main())


def test_the_garbage_collector_does_not_release_a_lock_that_close_has_left(url, keys, other):
    client = Client(url)
    lease = client.acquire("order")
    with ThreadPoolExecutor(1) as pool:
        pool.submit(client.close).result()
    del lease
    gc.collect()
    with pytest.raises(quorlock.LockBusyError):
        other.acquire("order", wait=0.5)


def test_a_drain_inside_a_block_lets_that_block_finish(url, keys):
    client = Client(url)
    with client.lock("order") as lease:
        client.close(drain=600)
        lease.confirm()
    with pytest.raises(ClosedError):
        client.acquire("order")

    async def main():
        client = AsyncClient(url)
        async with client.lock("order") as lease:
            await client.close(drain=600)
            await lease.confirm()

    asyncio.run(main())
    assert keys() == []


WORKER = """
import contextlib, signal, sys, quorlock
url, drain, how = sys.argv[1:]
client = quorlock.Client(url)

class Service:
    def stop(self, number, frame):
        if how == "bare, without arguments":
            del number, frame
        else:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        client.close(drain=float(drain))
        print("draining", flush=True)

signal.signal(signal.SIGTERM, Service().stop if how.startswith("bare") else lambda *arguments: Service().stop(None, None))
with contextlib.suppress(quorlock.ClosedError):
    while True:
        lease = client.acquire("report")
        with contextlib.nullcontext() if how.startswith("bare") else lease:
            print("working", flush=True)
            if sys.stdin.readline() == "until lost\\n":
                print(lease.wait_lost(), flush=True)
                sys.stdin.readline()
                break
            lease.confirm()
            client.acquire("ledger").release()
        lease.release()
"""


def terminate_at_work(worker):
    """Send SIGTERM once the worker blocks on its input. Python 3.14t runs no handler for a signal that arrives just before that."""
    assert line(worker) == "working"
    until(lambda: Path(f"/proc/{worker.pid}/stat").read_text().rpartition(")")[2].split()[0] == "S", 30)
    worker.send_signal(signal.SIGTERM)


@pytest.mark.parametrize("how", ["block", "bare", "bare, without arguments"])
def test_a_signal_handler_that_drains_does_not_freeze_the_main_threads_job(url, keys, how):
    worker = python(WORKER, url, "600", how)
    terminate_at_work(worker)
    assert line(worker) == "draining" and keys() == ["lock:{report}"]
    assert finish(worker, "go on\n") == ("", "") and worker.returncode == 0
    assert keys() == []


@pytest.mark.parametrize("how", ["block", "bare"])
def test_a_main_thread_that_outlasts_the_drain_keeps_its_lock_until_it_ends(url, keys, other, how):
    worker = python(WORKER, url, "0.05", how)
    terminate_at_work(worker)
    assert line(worker) == "draining"
    print("until lost", file=worker.stdin)
    assert line(worker) == "True"
    with pytest.raises(quorlock.LockBusyError):
        other.acquire("report", wait=0.5)
    finish(worker, "end\n")
    assert keys() == []


TWO_JOBS = """
import signal, sys, threading, quorlock
url, ending = sys.argv[1:]
client, started = quorlock.Client(url), threading.Event()

def job():
    with client.lock("job") as lease:
        started.set()
        sys.stdin.readline()
        lease.confirm()
        print("finished", flush=True)

def stop(*_):
    client.close(drain=600)
    print("draining", flush=True)
    if ending == "exit":
        sys.exit()

signal.signal(signal.SIGTERM, stop)
singleton = client.acquire("singleton")
threading.Thread(target=job, daemon=True).start()
started.wait()
signal.raise_signal(signal.SIGTERM)
client.close()
"""


@pytest.mark.parametrize("ending", ["exit", "close"])
def test_an_exit_or_a_second_close_waits_for_a_drain_in_the_background(url, keys, other, ending):
    worker = python(TWO_JOBS, url, ending)
    assert line(worker) == "draining"
    with pytest.raises(quorlock.LockBusyError):
        other.acquire("job", wait=0.5)
    assert finish(worker, "go on\n")[0] == "finished\n" and worker.returncode == 0
    assert keys() == []


def test_a_second_close_with_a_drain_shortens_a_drain_in_the_background(url):
    client = Client(url)
    previous = signal.signal(signal.SIGUSR1, lambda *_: client.close(drain=600))
    try:
        with ThreadPoolExecutor(1) as pool:
            job = pool.submit(client.acquire, "job").result()
            with client.lock("own"):
                signal.raise_signal(signal.SIGUSR1)
            pool.submit(client.close, drain=0.001).result(30)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert job.lost_reason == "closed"


def test_a_drain_does_not_wait_for_a_helpers_block_that_is_nested_in_another_threads_lease(url):
    client = Client(url)
    with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        outer = pool.submit(client.acquire, "order").result()
        inner = stack.enter_context(client.lock("order", within=outer))
        client.close(drain=600)
        inner.confirm()
        outer.release()


@pytest.mark.parametrize("same_client", [False, True])
def test_a_drain_inside_a_block_waits_for_other_tasks(url, same_client):
    async def main():
        client, started, finished = AsyncClient(url), asyncio.Event(), []

        async def job():
            async with client.lock("job") as lease:
                started.set()
                with pytest.raises(ClosedError):
                    await asyncio.create_task(client.acquire("job"), context=contextvars.Context())
                await lease.confirm()
                finished.append(True)

        running = asyncio.create_task(job())
        await started.wait()
        async with (client if same_client else AsyncClient(url)).lock("leader"):
            await client.close(drain=600)
            assert finished
        await running

    asyncio.run(main())


def test_a_drain_in_a_child_task_waits_for_its_parents_block(url):
    async def main():
        client = AsyncClient(url)
        async with client.lock("order") as lease:
            closing = asyncio.create_task(client.close(drain=600))
            for _ in range(10):
                await lease.confirm()
            assert not closing.done()
        await closing

    asyncio.run(main())


def test_a_drain_admits_a_holders_helpers_and_refuses_other_threads(url):
    client = Client(url)

    @contextlib.contextmanager
    def helper():
        with client.lock("order") as lease:
            yield lease

    with ThreadPoolExecutor(2) as pool, helper() as lease:
        pool.submit(client.close, 600)
        draining(client)
        assert client.acquire("ledger").release()
        assert client.run_once("mail", keep=60).run(lambda _: b"sent") == b"sent"
        with pytest.raises(ClosedError, match="within"):
            pool.submit(client.acquire, "new").result()
        assert pool.submit(lambda: client.acquire("stock", within=lease).release()).result()
        assert pool.submit(client.run_once("bill", keep=60, within=lease).run, lambda _: b"sent").result() == b"sent"
        assert pool.submit(client.election("leader", within=lease).run, lambda _: "led").result() == "led"


@pytest.mark.parametrize("bare", [False, True])
def test_a_drain_admits_a_holders_tasks_and_refuses_other_tasks(url, other, bare):
    async def main():
        client, started, refused = AsyncClient(url), asyncio.Event(), asyncio.Event()

        async def second(name):
            async with client.lock(name):
                return name

        async def job():
            lease = await client.acquire("order")
            async with contextlib.nullcontext() if bare else lease:
                waiting = asyncio.create_task(second("stock"))
                started.set()
                await refused.wait()
                async with asyncio.TaskGroup() as group:
                    group.create_task(second("a"))
                done = await asyncio.gather(second("b"), waiting, client.election("c").run(lambda _: second("d")))
            await lease.release()
            return done

        stock = await asyncio.to_thread(other.acquire, "stock")
        running = asyncio.create_task(job())
        await started.wait()
        closing = asyncio.create_task(client.close(drain=600))
        with pytest.raises(ClosedError):
            await second("stock")
        stock.release()
        refused.set()
        assert await running == ["b", "stock", "d"]
        await closing

    asyncio.run(main())


def test_leaving_the_clients_block_waits_for_a_running_drain(url):
    client = Client(url)
    lease = client.acquire("order")
    with ThreadPoolExecutor(2) as pool:
        pool.submit(client.close, drain=60)
        draining(client)
        with pytest.raises(TimeoutError):
            pool.submit(client.__exit__, None, None, None).result(0.2)
        assert lease.release()


def test_leaving_the_async_clients_block_waits_for_a_running_drain(url):
    async def job(client, leaving):
        async with client.lock("order") as lease:
            await client.close(drain=60)
            await leaving.wait()
            await lease.confirm()
            await lease.confirm()
        return "finished"

    async def main():
        leaving = asyncio.Event()
        async with AsyncClient(url) as client:
            running = asyncio.create_task(job(client, leaving))
            with contextlib.suppress(ClosedError):
                while True:
                    await (await client.acquire("poll")).release()
            leaving.set()
        return await running

    assert asyncio.run(main()) == "finished"


def test_leaving_the_clients_block_waits_for_a_lease_that_it_has_passed_on(url):
    client = Client(url)
    with ThreadPoolExecutor(1) as owner, ThreadPoolExecutor(1) as closer:
        lease = owner.submit(client.acquire, "order").result()
        closer.submit(client.close, drain=60)
        draining(client)
        with pytest.raises(TimeoutError):
            owner.submit(client.__exit__, None, None, None).result(0.2)
        assert lease.release()


def test_leaving_the_clients_block_names_the_callers_leases_that_it_waits_for(url, other, caplog):
    def warnings():
        return [message.partition("own lease on ")[2].partition(":")[0] for message in caplog.messages if "own lease" in message]

    unrelated = other.acquire("unrelated")
    with Client(url) as client:
        lease = client.acquire("no drain")
    with ThreadPoolExecutor(2) as pool, Client(url) as client:
        lease = client.acquire("blocking")
        pool.submit(client.close, drain=30)
        draining(client)
        pool.submit(until, warnings, 30).add_done_callback(lambda _: lease.release())

    async def main():
        async with asyncio.TaskGroup() as group, AsyncClient(url) as client:
            lease = await client.acquire("async")
            group.create_task(client.close(drain=30))
            while "closed" not in repr(client):
                await asyncio.sleep(0)
            group.create_task(lease.release())

    asyncio.run(main())
    assert warnings() == ["'blocking'", "'async'"] and unrelated.release()


def test_leaving_the_clients_block_does_not_wait_for_an_enclosing_block(url, keys):
    client = Client(url)
    with pytest.raises(LockLostError), client.lock("order"):
        with client:
            client.close(drain=600)
        assert keys() == ["lock:{order}"]

    async def main():
        client = AsyncClient(url)
        async with client.lock("order"):
            async with client:
                await client.close(drain=600)
            await asyncio.Future()

    with pytest.raises(LockLostError):
        asyncio.run(main())


def test_a_loss_is_logged_after_another_client_has_closed(url):
    script = """
import sys, threading, quorlock
idle, busy = quorlock.Client(sys.argv[1]), quorlock.Client(sys.argv[1])
with busy.lock("order") as lease:
    busy.close(drain=600)
    idle.close()
    threading.Thread(target=busy.close, args=(0.001,)).start()
    lease.wait_lost()
"""
    assert "lease lost name=order" in finish(python(script, url))[1]
