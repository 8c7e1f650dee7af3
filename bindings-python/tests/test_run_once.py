"""Jobs that run once: what only Python has. What they mean is in tests/conformance."""

import asyncio
import contextlib
import os
import pickle
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from bed import Bed, finish, line, python, until

import quorlock
from quorlock import (
    AsyncClient,
    AsyncLease,
    ClosedError,
    InvalidArgumentError,
    JobOutcome,
    JobResult,
    Lease,
    LockBusyError,
    LockLostError,
)

Keys = Callable[[], list[str]]
Fork = Callable[[Callable[[], object]], int]


def test_a_decorated_function_runs_once(client: quorlock.Client, other: quorlock.Client, keys: Keys) -> None:
    runs: list[str] = []

    @client.run_once("nightly", keep=60)
    def nightly() -> str:
        """Makes the report."""
        runs.append("nightly")
        return "grün"

    assert (nightly.__name__, nightly.__doc__) == ("nightly", "Makes the report.")
    with ThreadPoolExecutor(8) as pool:
        given = list(pool.map(lambda _: nightly(), range(20)))
    assert given == ["grün"] * 20 and runs == ["nightly"], "who ran it and who waited are given the same"
    job = other.run_once("nightly", keep=60)
    assert job.result() == JobResult("grün") and keys() == ["lock:{nightly}:result"]
    job.forget()
    assert job.result() is None
    nightly()
    assert runs == ["nightly"] * 2


def test_a_job_for_each_argument(client: quorlock.Client) -> None:
    runs: list[int] = []

    class Reports:
        @client.run_once(lambda self, day, quick=False: f"report/{day}", keep=60)
        def make(self, day: int, quick: bool = False) -> None:
            runs.append(day)

    reports = Reports()
    for day in (1, 2, 1, 2):
        assert reports.make(day, quick=True) is None
    assert runs == [1, 2]
    assert client.run_once("report/1", keep=60).result() == JobResult(None)


def test_a_failure_is_no_success(client: quorlock.Client, keys: Keys) -> None:
    job = client.run_once("a", keep=60)

    def fails(lease: Lease) -> bytes:
        raise KeyError(lease.name)

    with pytest.raises(KeyError):
        job.run(fails)
    assert keys() == [] and job.result() is None
    assert job.run(lambda lease: b"x" * 64 * 1024) == b"x" * 64 * 1024
    assert job.run(fails) == b"x" * 64 * 1024


@pytest.mark.parametrize("given", [{"sent": 3, "to": ["Ada", None]}, 3, 0.1, True, [], "text", "", "\ud800", b"ok", b"\xff", None])
def test_what_it_gives_comes_back_as_it_was(client: quorlock.Client, other: quorlock.Client, given: Any) -> None:
    runs: list[str] = []

    @client.run_once("mail", keep=60)
    def mail() -> Any:
        runs.append("mail")
        return given

    assert [mail(), mail()] == [given] * 2 and type(mail()) is type(given) and runs == ["mail"]
    assert other.run_once("mail", keep=60).result() == JobResult(given)


def test_what_other_languages_keep(client: quorlock.Client, bed: Bed) -> None:
    for kept, value in {'17j{"sent":3}': {"sent": 3}, "17+3": b"3", "17-": None, "017+3": "3"}.items():
        bed.cmd(0, "SET", "lock:{mail}:result", kept)
        assert client.run_once("mail", keep=60).run(lambda lease: b"again") == value


@pytest.mark.parametrize("given", [object(), {1, 2}, float("inf"), "x" * 70_000, {"a": "x" * 70_000}], ids=lambda given: str(given)[:9])
def test_what_cannot_be_kept_reaches_only_the_caller_that_ran_the_job(client: quorlock.Client, caplog: pytest.LogCaptureFixture, given: Any) -> None:
    job = client.run_once("mail", keep=60)
    assert job.attempt(lambda lease: given) == JobOutcome("ran", given)
    with pytest.raises(quorlock.ResultNotStoredError, match="has already run"):
        job.run(lambda lease: pytest.fail("it runs again"))
    until(lambda: [record.levelname for record in caplog.records if "cannot be stored" in record.getMessage()] == ["WARNING"])


def test_callers_can_tell_how_it_went(client: quorlock.Client, other: quorlock.Client) -> None:
    @client.run_once(lambda day: f"report/{day}", keep=60, wait=0, busy="skip")
    def report(day: int) -> str:
        return f"day {day}"

    assert [report.attempt(1), report.attempt(1)] == [JobOutcome("ran", "day 1"), JobOutcome("kept", "day 1")]
    with other.lock("report/2"):
        assert report.attempt(2) == JobOutcome("skipped", None) and report(2) is None

    async def main(url: str) -> None:
        async with AsyncClient(url) as client:

            @client.run_once("a", keep=60)
            async def job() -> int:
                return 5

            assert [await job.attempt(), await job.attempt()] == [JobOutcome("ran", 5), JobOutcome("kept", 5)]

    asyncio.run(main(f"redis://{client._native.addresses[0]}"))


def test_a_cancelled_call_does_not_take_back_that_it_has_run(url: str, other: quorlock.Client) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            job = client.run_once("a", keep=60)
            ended = asyncio.Event()

            async def body(lease: AsyncLease) -> str:
                ended.set()
                return "paid"

            run = asyncio.create_task(job.run(body))
            await ended.wait()
            run.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await run

    asyncio.run(main())
    assert other.run_once("a", keep=60).run(lambda lease: "twice") == "paid"


def test_who_comes_while_it_runs(client: quorlock.Client, other: quorlock.Client) -> None:
    def meanwhile(lease: Lease) -> None:
        with pytest.raises(LockBusyError):
            other.run_once("a", keep=60, wait=0).run(lambda lease: b"twice")
        assert other.run_once("a", keep=60, wait=0, busy="skip").run(lambda lease: b"twice") is None

    client.run_once("a", keep=60).run(meanwhile)

    def busy(lease: Lease) -> None:
        raise LockBusyError("another lock")

    with pytest.raises(LockBusyError, match="another lock"):
        client.run_once("b", keep=60, busy="skip").run(busy)


def test_a_loss_during_the_job(client: quorlock.Client, other: quorlock.Client) -> None:
    def loses(lease: Lease) -> bytes:
        other.break_lock("a")
        return b"late"

    job = client.run_once("a", keep=60)
    with pytest.raises(LockLostError):
        job.run(loses)
    assert job.result() is None
    assert job.run(lambda lease: b"again") == b"again"


def test_in_asyncio(url: str, other: quorlock.Client, keys: Keys) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            runs: list[int] = []

            @client.run_once(lambda day: f"report/{day}", keep=60)
            async def report(day: int) -> str:
                """Makes it."""
                await asyncio.sleep(0)
                runs.append(day)
                return f"day {day}"

            @client.run_once("nightly", keep=0, busy="skip")
            async def nightly() -> None:
                runs.append(0)

            assert report.__doc__ == "Makes it."
            assert await asyncio.gather(*(report(day % 2) for day in range(10))) == ["day 0", "day 1"] * 5
            assert sorted(runs) == [0, 1]
            assert await nightly() is None and await nightly() is None
            assert sorted(runs) == [0, 0, 0, 1]
            job = client.run_once("report/1", keep=60)
            assert await job.result() == JobResult("day 1")
            await job.forget()
            assert await job.result() is None

    asyncio.run(main())


@pytest.mark.quick
def test_a_loss_cancels_the_job(url: str, other: quorlock.Client) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            job = client.run_once("a", keep=60, ttl=0.6)

            async def loses(lease: AsyncLease) -> bytes:
                await asyncio.to_thread(other.break_lock, "a")
                await asyncio.sleep(60)
                return b"late"

            async def works(lease: AsyncLease) -> bytes:
                return b"again"

            begin = time.monotonic()
            with pytest.raises(LockLostError):
                await job.run(loses)
            assert time.monotonic() - begin < 30 and await job.result() is None
            assert await job.run(works) == b"again"

    asyncio.run(main())


def test_cancelling_a_job_frees_it(url: str, keys: Keys) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            begun = asyncio.Event()

            async def body(lease: AsyncLease) -> None:
                begun.set()
                await asyncio.sleep(60)

            runs = [asyncio.create_task(client.run_once("a", keep=60).run(body)) for _ in range(2)]
            await begun.wait()
            for run in runs:
                run.cancel()
            for run in runs:
                with pytest.raises(asyncio.CancelledError):
                    await run
            await asyncio.to_thread(until, lambda: keys() == [])

    asyncio.run(main())


def test_ctrl_c_during_the_wait_and_during_the_job(url: str, client: quorlock.Client, keys: Keys) -> None:
    code = """
import sys, time, quorlock
client = quorlock.Client(sys.argv[1], server_timeout=2)

@client.run_once("a", keep=60)
def job():
    print("running", flush=True)
    time.sleep(60)

print("waiting", flush=True)
for _ in range(2):
    try:
        job()
    except KeyboardInterrupt:
        print(time.monotonic(), flush=True)
sys.stdin.readline()
"""
    with client.lock("a"):
        process = python(code, url)
        assert line(process) == "waiting"
        until(lambda: client.inspect("a").waiters == 1)
        sent = time.monotonic()
        process.send_signal(signal.SIGINT)
        assert float(line(process)) - sent < 1
    assert line(process) == "running"
    process.send_signal(signal.SIGINT)
    float(line(process))
    assert keys() == [], "it has failed, and may run at once"
    assert finish(process, "\n") == ("", "")


def test_a_forked_child_does_not_finish_its_parents_job(client: quorlock.Client, fork: Fork) -> None:
    job = client.run_once("a", keep=60)

    def body(lease: Lease) -> bytes:
        def child() -> None:
            assert not lease.held and job.result() is None
            with pytest.raises(ClosedError):
                lease.release()
            with pytest.raises(LockBusyError):
                client.run_once("a", keep=60, wait=0).run(lambda lease: b"the child's")

        assert os.waitstatus_to_exitcode(os.waitpid(fork(child), 0)[1]) == 0
        return b"the parent's"

    assert job.run(body) == b"the parent's"
    assert os.waitstatus_to_exitcode(os.waitpid(fork(lambda: job.run(body) != b"the parent's"), 0)[1]) == 0


def test_a_worker_that_is_killed_leaves_the_job_to_the_next(url: str, client: quorlock.Client) -> None:
    code = """
import sys, time, quorlock

def job(lease):
    print("running", flush=True)
    time.sleep(60)

quorlock.Client(sys.argv[1], server_timeout=0.4).run_once("a", keep=60, ttl=1).run(job)
"""
    process = python(code, url)
    assert line(process) == "running"
    waiting = threading.Thread(target=lambda: given.append(client.run_once("a", keep=60).run(lambda lease: b"done")))
    given: list[bytes | None] = []
    waiting.start()
    process.kill()
    finish(process)
    waiting.join(30)
    assert given == [b"done"]


@pytest.mark.parametrize("kind", [quorlock.Client, AsyncClient])
def test_what_is_wrong_is_told_by_name(kind: Any) -> None:
    client = kind("redis://127.0.0.1:1")
    wrong = {"keep": None, "ttl": 0, "wait": "5", "label": 5, "retry_after": -1, "at_least_for": True, "busy": "maybe"}
    wrong |= {"max_hold": -1, "max_attempts": 0}
    for parameter, value in wrong.items():
        with pytest.raises(InvalidArgumentError, match=f"^{parameter} = "):
            client.run_once("a", **({"keep": 1} | {parameter: value}))
    for name in ("", 5, None):
        with pytest.raises(InvalidArgumentError, match="^name = "):
            client.run_once(name, keep=1)
    for args in (("a",), ("a", 5)):
        with pytest.raises(TypeError):
            client.run_once(*args)
    with pytest.raises(TypeError, match="cannot be copied or pickled"):
        pickle.dumps(client.run_once("a", keep=1))

    def generator() -> Any:
        yield

    async def coroutine() -> None: ...

    for decorate in (client.run_once("a", keep=1), client.run_once(lambda: "a", keep=1)):
        for function in (generator, len if kind is AsyncClient else coroutine):
            with pytest.raises(InvalidArgumentError, match="^function = "):
                decorate(function)
