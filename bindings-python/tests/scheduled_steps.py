"""The scenario steps for scheduled jobs (tests/conformance/README.md, "Scheduled jobs")."""

import asyncio
import re
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Executor, Future, InvalidStateError, wait
from contextlib import suppress
from datetime import datetime
from typing import Any

import quorlock

SCHEDULED = {"tick", "ticks", "succeed", "fail", "record", "metrics", "forget-ticks"}


class Fault(Exception):
    """The error that the `fail` step raises in a body."""


class Call:
    """A call of a job, from `tick` to `succeed` or `fail`. Its body waits for one of those steps."""

    def __init__(self, job: Any, finish: Callable[[Any], Any], pool: Executor) -> None:
        self.run: Future[quorlock.JobRun] = Future()
        self.end: Future[None] = Future()
        body = self.async_body if isinstance(job, quorlock.AsyncScheduledJob) else self.body
        self.outcome = pool.submit(lambda: finish(job.attempt(body)))

    def body(self, run: quorlock.JobRun) -> None:
        self.run.set_result(run)
        self.end.result()

    async def async_body(self, run: quorlock.JobRun) -> None:
        self.run.set_result(run)
        await asyncio.wrap_future(self.end)


class ScheduledSteps:
    def __init__(self, finish: Callable[[Any], Any], pool: Executor) -> None:
        self.finish, self.pool = finish, pool
        self.calls: list[Call] = []
        self.started: dict[tuple[str, str], Call] = {}

    def close(self) -> None:
        for call in self.calls:
            call.end.cancel()
        # An async call needs the event loop, which is closed next.
        wait([call.outcome for call in self.calls], timeout=60)

    def call(self, client: Any, slot: str, verb: str, name: str, options: dict[str, Any]) -> Any:
        if verb == "tick":
            return self.tick(client, slot, name, options)
        if verb == "record":
            record = self.finish(client.job_record(name))
            success, attempt = record.last_success, record.last_attempt
            last_attempt = f"{seconds(attempt.tick)}/{attempt.attempt}/{attempt.outcome}" if attempt else "none"
            return f"{seconds(success and success.tick)},{last_attempt}"
        if verb == "metrics":
            found = re.search(r'outcome="(\w+)"} 1$', self.finish(client.job_metrics(name)), re.MULTILINE)
            return found[1] if found else "none"
        if verb == "forget-ticks":
            return self.finish(client.scheduled(name).forget()) or "ok"
        call = self.started[slot, name]
        if verb == "ticks":
            run = call.run.result()
            return f"{seconds(run.tick)},{seconds(run.last_tick)},{run.attempt}"
        with suppress(InvalidStateError):  # A lost lease has cancelled the body.
            if verb == "succeed":
                call.end.set_result(None)
            else:
                call.end.set_exception(Fault())
        try:
            call.outcome.result()
        except Fault:
            assert verb == "fail"
        else:
            assert verb == "succeed"
        return "ok"

    def tick(self, client: Any, slot: str, name: str, options: dict[str, Any]) -> Any:
        at, again = options.pop("at", None), options.pop("again", False)
        job = client.scheduled(name, **options)
        job = job.again() if again else job
        call = Call(job if at is None else job.at(int(at)), self.finish, self.pool)
        self.calls.append(call)
        wait([call.run, call.outcome], return_when=FIRST_COMPLETED)
        if not call.run.done():
            return f"skipped,{call.outcome.result().skipped}"
        self.started[slot, name] = call
        return call.run.result().lease


def seconds(time: datetime | None) -> str:
    return "none" if time is None else str(int(time.timestamp()))
