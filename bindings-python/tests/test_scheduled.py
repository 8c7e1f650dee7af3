"""Scheduled jobs: what only Python has. What they mean is in tests/conformance/scheduled*.scenario."""

import asyncio
import dataclasses
import inspect
import pickle
import signal
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any, assert_type
from zoneinfo import ZoneInfo

import pytest
from bed import Bed, finish, line, python, until

import quorlock
from quorlock import AsyncClient, Client, ClosedError, DeadlockError, InvalidArgumentError, JobRun, LockLostError, RunRecord, TickOutcome

TICK = datetime(2025, 6, 15, 12, tzinfo=UTC)
NEXT = TICK + timedelta(minutes=1)
TIMEOUT = 60


def last_attempt(client: Client) -> RunRecord:
    attempt = client.job_record("report").last_attempt
    assert attempt is not None
    return attempt


def ending(client: Client) -> tuple[str, int | None, str | None]:
    attempt = last_attempt(client)
    return attempt.outcome, attempt.exit_status, attempt.error_type


def test_a_decorated_function_runs_once_per_tick(client: Client) -> None:
    @client.scheduled(lambda: "report", cron="@yearly", tz=UTC)
    def report(pages: int, *, title: str = "") -> int:
        """Makes the report."""
        assert quorlock.current_run().lease is quorlock.current_lease()
        return pages

    assert (report.__name__, report.__doc__) == ("report", "Makes the report.")
    assert list(inspect.signature(report).parameters) == ["pages", "title"]
    with ThreadPoolExecutor(4) as pool:
        values = list(pool.map(report, [7] * 8))
    assert (values.count(7), values.count(None)) == (1, 7)
    outcome = assert_type(report.attempt(7), TickOutcome[int])
    assert (outcome.ran, outcome.value, outcome.skipped) == (False, None, "done")
    assert outcome.record is not None and outcome.record.last_success == last_attempt(client)
    assert assert_type(report(7), int | None) is None
    with pytest.raises(LookupError):
        quorlock.current_run()


def test_a_method_can_be_decorated(client: Client) -> None:
    class Reports:
        @client.scheduled(lambda: "report", cron="@yearly", tz="UTC")
        def make(self, pages: int) -> object:
            return self, pages

    reports = Reports()
    assert reports.make(7) == (reports, 7)
    assert reports.make(7) is None


def test_the_tick_is_taken_at_each_call(client: Client) -> None:
    report = client.scheduled("report", every=timedelta(milliseconds=1))(lambda: None)
    first = report.attempt().tick
    until(lambda: report.attempt().tick > first, TIMEOUT)


def test_a_run_and_the_record_describe_the_tick(client: Client) -> None:
    job = client.scheduled("report")
    assert job.record() == quorlock.JobRecord(None, None, None)
    assert job.at(TICK).attempt(lambda run: run.last_tick) == TickOutcome(True, None, TICK, None, None)
    run = job.at(NEXT.astimezone(ZoneInfo("Asia/Tokyo"))).run(lambda run: run)
    assert run is not None and (run.tick, run.tick.tzinfo, run.last_tick, run.attempt) == (NEXT, UTC, TICK, 1)
    assert not run.lease.held
    assert repr(run) == f"<quorlock.JobRun 'report' tick=2025-06-15T12:01:00+00:00 attempt=1 fence={run.fence}>"
    assert repr(job) == "<quorlock.ScheduledJob 'report'>"
    record = job.record()
    success = record.last_success
    assert success is not None and (success.tick, success.attempt, success.fence, success.outcome) == (NEXT, 1, run.fence, "succeeded")
    assert success.host and success.duration is not None and record.success_age is not None
    assert abs(success.started.timestamp() - time.time()) < TIMEOUT
    assert pickle.loads(pickle.dumps(record)) == record
    with pytest.raises(dataclasses.FrozenInstanceError):
        record.success_age = 0  # type: ignore[misc]
    for bound in (job, run):
        with pytest.raises(TypeError, match="cannot be copied or pickled"):
            pickle.dumps(bound)


def test_a_time_keeps_its_milliseconds() -> None:
    with Client("memory://milliseconds") as client:
        for when in (TICK + timedelta(milliseconds=ms) for ms in range(50)):
            assert client.scheduled("report").at(when).run(lambda run: run.tick) == when


class PytzZone(tzinfo):
    zone = "Europe/Berlin"


@pytest.mark.parametrize("tz", [ZoneInfo("Europe/Berlin"), PytzZone()], ids=["zoneinfo", "pytz"])  # type: ignore[abstract]
def test_tz_takes_a_zone_object(client: Client, tz: tzinfo) -> None:
    job = client.scheduled("report", cron="0 3 * * *", tz=tz)
    assert job.at(TICK.timestamp()).attempt(repr).tick == TICK.replace(hour=1)


def test_job_metrics_takes_one_name_or_any_iterable(client: Client) -> None:
    assert client.job_metrics("report") == client.job_metrics(iter(["report"]))
    assert 'name="b"' in client.job_metrics({"a", "b"})
    with pytest.raises(InvalidArgumentError, match="names"):
        client.job_metrics([1])  # type: ignore[list-item]


@pytest.mark.parametrize(
    "options",
    [
        {"every": "60"},
        {"every": 0},
        {"every": float("nan")},
        {"cron": 5},
        {"cron": "61 * * * *"},
        {"tz": 2, "cron": "@daily"},
        {"tz": timezone(timedelta(hours=2)), "cron": "@daily"},
        {"overlap": "queue"},
        {"overlap": None},
        {"max_attempts": 0},
        {"max_attempts": True},
        {"retry_after": -1},
        {"ttl": 0},
        {"within": "lease"},
    ],
    ids=str,
)
def test_an_invalid_option_is_reported_by_name_when_the_job_is_created(options: dict[str, Any]) -> None:
    for kind in (Client, AsyncClient):
        with pytest.raises(InvalidArgumentError, match=f"{next(iter(options))} = "):
            kind("memory://options").scheduled("report", **options)


@pytest.mark.parametrize("when", [float("nan"), float("inf"), -1, 1e300, 10**400, 2**63 - 1, True, None, "now", TICK.date()], ids="{!s:.20}".format)
def test_at_rejects_what_is_not_a_time(when: Any) -> None:
    with pytest.raises(InvalidArgumentError, match="when = "):
        Client("memory://times").scheduled("report").at(when)


@pytest.mark.parametrize("when", [0, TICK.timestamp() * 1000, 9e18, datetime.max.replace(tzinfo=UTC)])
def test_a_time_in_another_unit_is_invalid(when: Any) -> None:
    with pytest.raises(InvalidArgumentError, match="since 1970"):
        Client("memory://times").scheduled("report", every=60).at(when).run(repr)


def test_a_naive_datetime_is_rejected_with_advice() -> None:
    with pytest.raises(InvalidArgumentError, match=r"has no time zone.*astimezone\(\)"):
        Client("memory://times").scheduled("report").at(datetime(2025, 6, 15))


def test_a_name_that_looks_like_a_template_is_refused() -> None:
    with pytest.raises(InvalidArgumentError, match="not a template"):
        Client("memory://names").scheduled("report/{tenant}", every=60)(lambda tenant=None: None)


def test_a_fixed_name_is_refused_only_if_the_function_requires_arguments() -> None:
    job = Client("memory://names").scheduled("export", every=60)
    with pytest.raises(InvalidArgumentError, match="only the first call would run.*lambda region: f'export/{region}'"):
        job(lambda self, region, pages=1: None)
    job(lambda self, pages=1, *args, **options: None)

    async def export(region: str) -> None: ...

    with pytest.raises(InvalidArgumentError, match="does not depend on the arguments"):
        AsyncClient("memory://names").scheduled("export", every=60)(export)


def test_a_name_function_makes_one_job_for_each_value(client: Client) -> None:
    @client.scheduled(lambda region: f"export/{region}", cron="@yearly", tz="UTC")
    def export(region: str, pages: int = 1) -> str:
        return region * pages

    assert [export("eu"), export(region="us"), export("eu", 2)] == ["eu", "us", None]
    assert export.attempt("us").skipped == "done"
    assert assert_type(export.again("eu", 2), str | None) == "eueu"
    assert client.job_record("export/us").last_success is not None
    with pytest.raises(InvalidArgumentError, match="the hour field"):
        client.scheduled(lambda region: region, cron="0 25 * * *")


def test_a_name_function_and_again_work_with_asyncio() -> None:
    async def main() -> list[str | None]:
        async with AsyncClient("memory://regions") as client:

            @client.scheduled(lambda region: f"export/{region}", cron="@yearly", tz="UTC")
            async def export(region: str) -> str:
                return region

            return [await export("eu"), await export("us"), await export("eu"), await export.again("eu")]

    assert asyncio.run(main()) == ["eu", "us", None, "eu"]


def test_a_misleading_expression_and_a_skip_far_from_its_tick_are_logged(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    job = client.scheduled("report", cron="0 12 15-21 * sun", tz=UTC)
    assert [job.at(when).run(lambda run: 1) for when in (TICK, NEXT, TICK + timedelta(hours=9))] == [1, None, None]
    until(lambda: "far from its tick" in caplog.text)
    assert [caplog.text.count(text) for text in ("+mon", "far from its tick", "UTC (from tz)")] == [1, 1, 1]


@pytest.mark.parametrize(
    ("error", "recorded"),
    [
        (ValueError("password secret"), ("failed", None, "ValueError")),
        (StopIteration(), ("failed", None, "StopIteration")),
        (KeyboardInterrupt(), ("failed", None, "KeyboardInterrupt")),
        (SystemExit(3), ("failed", 3, None)),
        (SystemExit("password secret"), ("failed", None, "SystemExit")),
        (SystemExit(2**40), ("failed", None, "SystemExit")),
        (SystemExit(0), ("failed", 0, None)),
        (SystemExit(), ("failed", None, "SystemExit")),
    ],
    ids=repr,
)
def test_an_exception_is_recorded_without_its_message_and_propagates(client: Client, error: BaseException, recorded: object) -> None:
    def body(run: JobRun) -> None:
        raise error

    with pytest.raises(type(error)) as caught:
        client.scheduled("report").at(TICK).run(body)
    assert caught.value is error and not hasattr(error, "__notes__")
    assert ending(client) == recorded and not client.inspect("report").held


def test_an_exit_from_a_signal_handler_is_not_a_success(client: Client) -> None:
    previous = signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        with pytest.raises(SystemExit):
            client.scheduled("report").at(TICK).run(lambda run: signal.raise_signal(signal.SIGTERM))
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert ending(client) == ("failed", 0, None)


def test_an_exception_propagates_if_it_cannot_be_recorded(client: Client, other: Client, caplog: pytest.LogCaptureFixture) -> None:
    def body(run: JobRun) -> None:
        other.break_lock("report")
        raise KeyError

    with pytest.raises(KeyError):
        client.scheduled("report", ttl=600).at(TICK).run(body)
    assert "cannot record the outcome of the job 'report'" in caplog.text
    assert ending(client) == ("lost", None, None)


def test_a_run_that_has_lost_its_lease_does_not_succeed(client: Client, other: Client) -> None:
    with pytest.raises(LockLostError):
        client.scheduled("report").at(TICK).run(lambda run: other.break_lock("report"))
    assert ending(client) == ("lost", None, None)


def test_a_body_that_would_not_run_is_invalid(client: Client) -> None:
    def generator(run: object = None) -> Iterator[None]:
        yield

    async def coroutine(run: object = None) -> None:
        pass

    job: Any = client.scheduled("report").at(TICK)
    for body in (generator, coroutine):
        for use in (job, job.run):
            with pytest.raises(InvalidArgumentError):
                use(body)
        assert job.record().last_attempt is None
    for body in (generator, coroutine):
        with pytest.raises(InvalidArgumentError, match="has not run"):
            job.run(lambda run, body=body: body())
    assert job.record().last_success is None
    with pytest.raises(InvalidArgumentError, match="is not async"):
        AsyncClient("memory://bodies").scheduled("report")(repr)  # type: ignore[arg-type]


def test_waiting_for_the_callers_own_lock_is_a_deadlock(client: Client) -> None:
    job = client.scheduled("report", wait=TIMEOUT).at(TICK)
    for body in (lambda run: job.run(repr), lambda run: job.forget()):
        with pytest.raises(DeadlockError):
            job.run(body)
    with client.lock("report"), pytest.raises(DeadlockError):
        job.run(repr)


def test_the_blocking_client_does_not_wait_for_a_task_of_its_own_loop(client: Client) -> None:
    async def hold(held: asyncio.Event) -> None:
        with client.lock("report"):
            held.set()
            await asyncio.Event().wait()

    async def main() -> None:
        holder = asyncio.create_task(hold(held := asyncio.Event()))
        await held.wait()
        with pytest.raises(DeadlockError, match="use AsyncClient"):
            client.scheduled("report", wait=TIMEOUT).at(TICK).run(repr)
        holder.cancel()

    asyncio.run(main())


def test_current_run_is_that_of_the_innermost_job_and_not_of_a_new_thread(client: Client) -> None:
    def body(run: JobRun) -> None:
        assert client.scheduled("inner").at(NEXT).run(lambda _: quorlock.current_run().tick) == NEXT
        assert client.locked("orders")(quorlock.current_run)() is run
        with ThreadPoolExecutor(1) as pool, pytest.raises(LookupError):
            pool.submit(quorlock.current_run).result()

    client.scheduled("report").at(TICK).run(body)


def test_a_drain_lets_a_run_finish_and_refuses_new_calls(client: Client, other: Client) -> None:
    started, draining = threading.Event(), threading.Event()

    def body(run: JobRun) -> object:
        started.set()
        assert draining.wait(TIMEOUT)
        return client.scheduled("inner").at(TICK).run(lambda _: "inner")

    def is_refused() -> bool:
        try:
            client.scheduled(f"late-{time.monotonic_ns()}").at(TICK).run(repr)
        except ClosedError:
            return True
        return False

    with ThreadPoolExecutor(2) as pool:
        running = pool.submit(client.scheduled("report").at(TICK).run, body)
        assert started.wait(TIMEOUT)
        closing = pool.submit(client.close, drain=TIMEOUT)
        until(is_refused, TIMEOUT)
        draining.set()
        assert running.result() == "inner"
        closing.result()
    assert ending(other) == ("succeeded", None, None)


def test_ctrl_c_ends_the_wait_of_a_standby(url: str, client: Client) -> None:
    code = """import quorlock, signal, sys
signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    quorlock.Client(sys.argv[1]).scheduled("report").at(float(sys.argv[2])).run(print)
except KeyboardInterrupt:
    print("interrupted", flush=True)
    sys.stdin.read()
"""

    def body(run: JobRun) -> None:
        standby = python(code, url, str(TICK.timestamp()))
        until(lambda: client.inspect("report").waiters, TIMEOUT)
        standby.send_signal(signal.SIGINT)
        assert line(standby) == "interrupted"
        until(lambda: not client.inspect("report").waiters, TIMEOUT)
        assert finish(standby) == ("", "")

    client.scheduled("report").at(TICK).run(body)


@pytest.mark.slow
def test_gevent_greenlets_wait_for_each_other_and_have_their_own_run(url: str) -> None:
    code = """import gevent, quorlock, sys
client = quorlock.Client(sys.argv[1], wait=60)
@client.scheduled("report", cron="@yearly", tz="UTC")
def report():
    while quorlock.current_run().attempt == 1:
        if client.inspect("report").waiters:
            raise gevent.GreenletExit
    return quorlock.current_run().attempt
print([greenlet.value for greenlet in gevent.joinall([gevent.spawn(report) for _ in range(2)])].count(2))
"""
    assert finish(python(code, url))[0] == "1\n"


@pytest.mark.slow
def test_telemetry_sees_runs_and_skips(url: str) -> None:
    code = """import quorlock, sys
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from quorlock import telemetry
spans, tracing = InMemorySpanExporter(), TracerProvider()
tracing.add_span_processor(SimpleSpanProcessor(spans))
telemetry.instrument(tracer_provider=tracing)
job = quorlock.Client(sys.argv[1]).scheduled("report")
job.at(1750000000).run(lambda run: job.at(1750000060).run(repr))
job.at(1750000000).run(repr)
print(*(span.attributes.get("quorlock.outcome") or span.attributes["quorlock.end"] for span in spans.get_finished_spans()))
"""
    out, err = finish(python(code, url))
    assert out == "acquired busy released done\n"
    assert err.startswith("skipping ticks until another run of the job ends") and err.count("\n") == 1


def test_a_decorated_async_function_runs_once_per_tick(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            job = client.scheduled("report", cron="@yearly", tz="UTC")

            @job
            async def report(pages: int = 1) -> int:
                assert await asyncio.to_thread(quorlock.current_run) is quorlock.current_run()
                await quorlock.current_run().lease.confirm()
                return pages

            assert inspect.iscoroutinefunction(report)
            values = await asyncio.gather(*(report(7) for _ in range(4)))
            assert (values.count(7), values.count(None)) == (1, 3)
            assert assert_type(await report.attempt(7), TickOutcome[int]).skipped == "done"
            assert (await job.record()).last_success is not None
            await job.forget()
            assert await report(8) == 8

    asyncio.run(main())


def test_cancelling_ends_a_standby_and_fails_a_run(url: str, other: Client) -> None:
    async def main() -> None:
        started = asyncio.Event()

        async def body(run: JobRun) -> None:
            started.set()
            await asyncio.Event().wait()

        async with AsyncClient(url) as client:
            job = client.scheduled("report", ttl=600).at(TICK)
            runner = asyncio.create_task(job.run(body))
            await started.wait()
            standby = asyncio.create_task(job.run(body))
            await asyncio.to_thread(until, lambda: other.inspect("report").waiters, TIMEOUT)
            for task in (standby, runner):
                task.cancel()
                await asyncio.wait([task])
                assert task.cancelled()
                await asyncio.to_thread(until, lambda: not other.inspect("report").waiters, TIMEOUT)
            assert ending(other) == ("failed", None, "CancelledError") and not other.inspect("report").held

    asyncio.run(main())


def test_a_lost_lease_cancels_an_async_body(url: str, other: Client) -> None:
    async def body(run: JobRun) -> None:
        other.break_lock("report")
        await asyncio.sleep(TIMEOUT)
        raise AssertionError("the loss has not cancelled the body")

    async def main() -> None:
        async with AsyncClient(url) as client:
            with pytest.raises(LockLostError):
                await client.scheduled("report", ttl=4).at(TICK).run(body)
            task = asyncio.current_task()
            assert task is not None and task.cancelling() == 0

    asyncio.run(main())
    assert ending(other) == ("lost", None, None)


@pytest.mark.parametrize("is_lost", [False, True])
def test_an_async_bodys_exception_propagates(url: str, other: Client, is_lost: bool) -> None:
    async def body(run: JobRun) -> None:
        if is_lost:
            other.break_lock("report")
            until(lambda: run.lease.lost, TIMEOUT)
        raise KeyError

    async def main() -> None:
        async with AsyncClient(url) as client:
            with pytest.raises(KeyError):
                await client.scheduled("report", ttl=4 if is_lost else 600).at(TICK).run(body)

    asyncio.run(main())
    assert ending(other) == (("lost", None, None) if is_lost else ("failed", None, "KeyError"))


def test_a_second_cancellation_does_not_wait_for_an_unreachable_server(bed: Bed, url: str) -> None:
    async def main() -> None:
        started, stopped = asyncio.Event(), asyncio.Event()

        async def body(run: JobRun) -> None:
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                stopped.set()

        async with AsyncClient(url) as client:
            task = asyncio.create_task(client.scheduled("report", ttl=600).at(TICK).run(body))
            await started.wait()
            bed.ask("freeze", 0)
            task.cancel()
            await stopped.wait()
            task.cancel()
            await asyncio.wait([task], timeout=TIMEOUT)
            bed.ask("thaw", 0)
            assert task.cancelled()

    asyncio.run(main())


def test_a_run_that_blocks_later_ticks_causes_one_warning(client: Client, other: Client, caplog: pytest.LogCaptureFixture) -> None:
    def call(worker: Client, minute: int, body: Any = print) -> TickOutcome[Any]:
        return worker.scheduled("backup", every=60, wait=0).at(1_750_000_020 + 60 * minute).attempt(body)

    def warnings() -> list[str]:
        return [each for each in caplog.messages if "skipping ticks" in each or "lock broken" in each]

    for start in 0, 10:
        skips = call(client, start, lambda _, start=start: [call(other, start + later).skipped for later in range(4)]).value
        assert skips == ["busy", "overlap", "overlap", "overlap"]
    other.break_lock("last")  # Its event follows all others.
    until(lambda: any("lock broken" in each for each in warnings()))
    assert len(warnings()) == 3 and "max_hold" in warnings()[0]
