"""The steps of an actor that are about what locks are used for (tests/conformance/README.md, "Uses"), and all ways to take
what can be held."""

import asyncio
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, CancelledError, Executor, Future, InvalidStateError, wait
from contextlib import suppress
from typing import Any

import quorlock


def lock_of(client: Any, verb: str, name: str, permits: int | None = None, rw: str = "", **options: Any) -> Any:
    """What `acquire`, `try` and their like take."""
    if verb.endswith("-all"):
        return client.lock_all(name.split(","), **options)
    if permits is not None:
        return client.semaphore(name, permits, **options)
    return getattr(client.rw_lock(name), rw)(**options) if rw else client.lock(name, **options)


class Run:
    """A run of a job from `begin` to `finish`: its body waits for what it is to return."""

    def __init__(self, job: Any, finish: Callable[[Any], Any], pool: Executor) -> None:
        self.lease: Future[Any] = Future()
        self.given: Future[str | None] = Future()
        body = self.waits if isinstance(job, quorlock.AsyncRunOnce) else self.blocks
        self.ended = pool.submit(lambda: finish(job.run(body)))

    def blocks(self, lease: Any) -> str | None:
        self.lease.set_result(lease)
        return self.given.result()

    async def waits(self, lease: Any) -> str | None:
        self.lease.set_result(lease)
        return await asyncio.wrap_future(self.given)


class Fault(Exception):
    """A fault of a body's own."""


class Leader:
    """The body of an election's `run`, which ends each term in another way."""

    def __init__(self, client: Any, name: str, ends: str) -> None:
        self.client, self.name, self.ends, self.terms = client, name, ends.split(","), 0

    def blocks(self, lease: Any) -> str:
        end = self.next()
        if end not in ("done", "fails"):
            self.client.break_lock(self.name)
            assert end == "unseen" or lease.wait_lost(30)
        if end == "stopped":
            raise CancelledError
        return self.ended(end, lease)

    async def waits(self, lease: Any) -> str:
        end = self.next()
        if end not in ("done", "fails"):
            await self.client.break_lock(self.name)
            try:
                if end != "unseen":
                    await asyncio.sleep(30)
                    raise AssertionError("the loss has not cancelled it")
            except asyncio.CancelledError:
                if end == "stopped":
                    raise
        return self.ended(end, lease)

    def next(self) -> str:
        self.terms += 1
        return self.ends[self.terms - 1]

    def ended(self, end: str, lease: Any) -> str:
        if end.startswith("fails"):
            raise Fault
        if end == "told":
            lease.ensure_held()
        if end == "stale":
            gate = quorlock.FenceGate(1)
            gate.admit(self.name, lease.fence + 1)
            gate.admit(self.name, lease.fence)
        return end


class UsesSteps:
    def __init__(self, finish: Callable[[Any], Any], pool: Executor) -> None:
        self.finish, self.pool = finish, pool
        self.kept: dict[tuple[Any, str], Any] = {}
        self.runs: list[tuple[str, Run]] = []

    def close(self) -> None:
        for _, run in self.runs:
            run.given.cancel()

    def call(self, client: Any, slot: str, verb: str, name: str, words: list[str], options: dict[str, Any]) -> Any:
        if verb == "holders":
            holders = self.finish(client.semaphore(name, **options).holders())
            return ",".join(sorted(holder.label or "none" for holder in holders)) or "nobody"
        if verb == "available":
            return str(self.finish(client.semaphore(name, **options).available()))
        if verb == "campaign":
            return self.finish(client.election(name, **options).campaign())
        if verb == "run":
            leader, election = Leader(client, name, options.pop("body")), client.election(name, **options)
            try:
                value = self.finish(election.run(leader.waits if isinstance(client, quorlock.AsyncClient) else leader.blocks))
            except Fault:
                value = "failed"
            return f"{leader.terms},{value}"
        if verb == "leader":
            term = options.pop("term", None) is not None
            leader = self.finish(client.election(name, **options).leader())
            return leader.fence if term else label(leader)
        if verb == "watch":
            watch = self.kept.setdefault((client, name), client.election(name, **options).watch())
            return label(self.finish(anext(watch) if hasattr(watch, "__anext__") else next(watch)))
        if "keep" in options:
            self.kept[client, name] = client.run_once(name, **options)
        job = self.kept[client, name]
        if verb == "begin":
            run = Run(job, self.finish, self.pool)
            wait([run.lease, run.ended], return_when=FIRST_COMPLETED)
            if run.lease.done():
                self.runs.append((slot, run))
                return run.lease.result()
            return done(run.ended.result())
        if verb == "finish":
            text = words[0] if words else None
            run = next(run for of, run in reversed(self.runs) if of == slot)
            with suppress(InvalidStateError):  # the loss has cancelled it
                run.given.set_result(text)
            assert run.ended.result() == text
            return "ok"
        if verb == "result":
            found = self.finish(job.result())
            return "missing" if found is None else done(found.value)
        return self.finish(job.forget()) or "ok"


def label(leader: quorlock.LockInfo | None) -> str:
    """How scenarios name a leader."""
    return "nobody" if leader is None else (leader.holder and leader.holder.label) or "none"


def done(result: str | None) -> str:
    """How scenarios say that a job has run."""
    return f"done,{'none' if result is None else result}"
