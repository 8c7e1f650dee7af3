"""Runs the scenarios that every language runs (tests/conformance/README.md), blocking, with asyncio, and on a cluster."""

import asyncio
import inspect
import json
import re
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from atomic_steps import AtomicSteps, Committed
from bed import ROOT, Bed, quoted
from get_or_run_steps import GetOrRunSteps
from scheduled_steps import SCHEDULED, ScheduledSteps
from uses_steps import UsesSteps, lock_of

import quorlock

FOLDER = ROOT / "tests/conformance"
FILES = sorted(FOLDER.glob("*.scenario"))
NOT_ON_A_CLUSTER = {line.split()[0] for line in (FOLDER / "not_on_a_cluster.txt").read_text(encoding="utf-8").splitlines()}
ON_A_CLUSTER = [
    file for file in FILES if "\nservers 1\n" in file.read_text(encoding="utf-8") and file.stem not in NOT_ON_A_CLUSTER
]
WORD = re.compile(r'(?:"(?:\\.|[^"\\])*"(?:\*\d+)?|[^\s"])+')
PIECE = re.compile(r'"((?:\\.|[^"\\])*)"(?:\*(\d+))?|([^"]+)')
ATOMIC = "cas decrement increment transfer transaction replace eval fenced_get fenced_set fenced_update gate".split()
USES = "holders available campaign run leader watch begin finish result forget".split()
TIMES = {"ttl", "wait", "server_timeout", "claim_window", "max_ttl", "keep_fence", "max_hold", "timeout", "drain", "per"}
TIMES |= {"lock_delay", "keep", "retry_after", "at_least_for", "every"}


def words(text: str) -> list[str]:
    def piece(match: re.Match[str]) -> str:
        if match[3] is not None:
            return match[3]
        return re.sub(r"\\(.)", r"\1", match[1]) * int(match[2] or 1)

    return ["".join(piece(match) for match in PIECE.finditer(word)) for word in WORD.findall(text)]


def options(given: list[str]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, _, value in (word.partition("=") for word in given):
        if key in TIMES:
            found[key] = None if value == "forever" else int(value) / 1000
        elif key in ("limit", "burst", "batch", "n", "permits", "each", "max_attempts", "start", "confirm_replicas"):
            found[key] = int(value)
        elif key in ("renew", "exact_keys", "restart_guard", "strict", "reentrant", "again"):
            found[key] = value == "on"
        else:
            found[key] = float(value) if key == "drift" else value
    return found


class Loop:
    """A loop that runs on a thread of its own; `finish` awaits what is awaitable there."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        if sys.platform == "win32":
            self.tick()
        self.thread = threading.Thread(target=self.loop.run_forever)
        self.thread.start()

    def tick(self) -> None:
        """Under Wine, asyncio's loop sometimes sleeps through `call_soon_threadsafe`, with or without quorlock."""
        self.loop.call_later(0.05, self.tick)

    def finish(self, value: Any) -> Any:
        if not inspect.isawaitable(value):
            return value

        async def wait() -> Any:
            return await value

        return asyncio.run_coroutine_threadsafe(wait(), self.loop).result()

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()


class OwnerTask:
    """One task that makes all reentrant acquires, and so owns their leases."""

    def __init__(self) -> None:
        self.requests: asyncio.Queue[tuple[quorlock.AsyncLock, asyncio.Future[quorlock.AsyncLease]] | None] = asyncio.Queue()
        self.task: asyncio.Task[None] | None = None

    async def acquire(self, lock: quorlock.AsyncLock) -> quorlock.AsyncLease:
        self.task = self.task or asyncio.create_task(self.serve())
        lease: asyncio.Future[quorlock.AsyncLease] = asyncio.Future()
        self.requests.put_nowait((lock, lease))
        return await lease

    async def serve(self) -> None:
        while (request := await self.requests.get()) is not None:
            lock, lease = request
            try:
                lease.set_result(await lock.acquire())
            except Exception as error:
                lease.set_exception(error)

    async def close(self) -> None:
        self.requests.put_nowait(None)
        assert self.task is not None
        await self.task


class Outcome:
    """What an actor's step came to: a word or a value, or an error, with the time that it took."""

    def __init__(self, step: Callable[[], Any]) -> None:
        begin = time.monotonic()
        self.error: quorlock.QuorlockError | None = None
        self.value: Any = None
        try:
            self.value = step()
        except quorlock.QuorlockError as error:
            self.error = error
        self.ms = (time.monotonic() - begin) * 1000

    def __repr__(self) -> str:
        return f"{self.error!r} or {self.value!r} in {self.ms:.1f} ms"


class Scenario:
    def __init__(self, bed: Bed, kind: Any, finish: Callable[[Any], Any]) -> None:
        self.bed, self.kind, self.finish = bed, kind, finish
        self.urls: list[str] = []
        self.proxies: list[str] = []
        self.clients: dict[str, Any] = {}
        self.slots: dict[str, Any] = {}
        self.kept: list[Any] = []
        self.jobs: dict[str, Future[Outcome]] = {}
        self.variables: dict[str, str] = {}
        self.pool = ThreadPoolExecutor(16)
        self.atomic = AtomicSteps(bed, kind is quorlock.AsyncClient, finish)
        self.uses = UsesSteps(finish, self.pool)
        self.scheduled = ScheduledSteps(finish, self.pool)
        self.flights = GetOrRunSteps(finish)
        self.owner = OwnerTask()

    def close(self) -> None:
        for client in self.clients.values():
            self.finish(client.close())
        if self.owner.task is not None:
            self.finish(self.owner.close())
        self.uses.close()
        self.scheduled.close()
        self.pool.shutdown()

    def line(self, text: str) -> None:
        command, _, expected = (part.strip() for part in text.partition(" -> "))
        first, *rest = command.split(maxsplit=1)
        tail = rest[0] if rest else ""
        if first in ("servers", "sentinels", "cluster"):
            answer = self.bed.raw(command)
            assert answer.startswith("ok"), answer
            self.urls = answer.split()[1:]
        elif first == "&":
            job, step = tail.split(maxsplit=1)
            self.client(words(step)[0])
            self.jobs[job] = self.pool.submit(self.actor, step)
        elif first == "join":
            self.check(self.jobs.pop(tail).result(60), expected)
        elif first == "running":
            assert not self.jobs[tail].done(), self.jobs[tail].result()
        elif first == "pause":
            time.sleep(int(tail) / 1000)
        elif first == "until":
            limit, step = tail.split(maxsplit=1)
            end = time.monotonic() + int(limit) / 1000
            while True:
                try:
                    return self.step(step, expected)
                except AssertionError:
                    if time.monotonic() > end:
                        raise
                time.sleep(0.01)
        else:
            self.step(command, expected)

    def step(self, command: str, expected: str) -> None:
        first = command.split()[0]
        if first == "client":
            self.check(Outcome(lambda: self.make(words(self.filled(command))[1:])), expected)
        elif len(first.partition(".")[0]) > 1:
            self.testbed(self.filled(command), self.filled(expected))
        else:
            self.check(self.actor(command), expected)

    def filled(self, text: str) -> str:
        return re.sub(r"\$([A-Z][A-Z0-9]*)", lambda match: self.variables.get(match[1], match[0]), text)

    def testbed(self, command: str, expected: str) -> None:
        status, _, answer = self.bed.raw(command).partition(" ")
        if expected.startswith("error "):
            assert status == "error" and expected[6:] in answer, answer
            return
        assert status == "ok", answer
        if command.startswith("proxy "):
            self.proxies.append(answer)
        if match := re.fullmatch(r"(\d+)\.\.(\d+)", expected):
            assert int(match[1]) <= int(answer) <= int(match[2]), answer
        elif match := re.fullmatch(r"store ([A-Z][A-Z0-9]*)", expected):
            self.variables[match[1]] = answer
        elif expected:
            assert answer == expected, answer

    def make(self, given: list[str]) -> str:
        actor, *rest = given
        chosen = options(rest)
        urls = self.urls
        for which, known in (("servers", self.urls), ("proxies", self.proxies)):
            if which in chosen:
                urls = [known[int(n)] for n in chosen.pop(which).split(",")]
        user, password, db = (chosen.pop(key, "") for key in ("user", "password", "db"))
        login = f"{user}:{password}@" if user or password else ""
        urls = [url.replace("//", f"//{login}") + (f"/{db}" if db else "") for url in urls]
        if "password_option" in chosen:
            chosen["password"] = chosen.pop("password_option")
        if "credentials" in chosen:
            file = Path(chosen["credentials"])

            async def read() -> tuple[str, str]:
                return "app", file.read_text()

            chosen["credentials"] = read if self.kind is quorlock.AsyncClient else lambda: ("app", file.read_text())
        self.clients[actor] = self.kind(urls, **chosen)
        return "ok"

    def client(self, slot: str) -> Any:
        actor = slot.split(".")[0]
        if actor not in self.clients:
            self.make([actor])
        return self.clients[actor]

    def actor(self, step: str) -> Outcome:
        slot, verb, *rest = words(self.filled(step))
        client = self.client(slot)

        def call() -> Any:
            value = self.call(client, slot, verb, rest)
            if isinstance(value, (quorlock.Lease, quorlock.AsyncLease)):
                self.kept.append(value)
                self.slots[slot] = value
            return value

        return Outcome(call)

    def call(self, client: Any, slot: str, verb: str, rest: list[str]) -> Any:
        if verb in ("acquire", "try", "acquire-all", "try-all"):
            chosen = options(rest[1:])
            if "within" in chosen:
                chosen["within"] = self.slots[chosen["within"]]
            taken = lock_of(client, verb, rest[0], **chosen)
            if "reentrant=on" in rest and isinstance(taken, quorlock.AsyncLock):
                return self.finish(self.owner.acquire(taken))
            return self.finish(taken.try_acquire() if verb.startswith("try") else taken.acquire())
        if verb in USES:
            return self.uses.call(client, slot, verb, rest[0], rest[1:], options(rest[1:]))
        if verb in SCHEDULED:
            return self.scheduled.call(client, slot, verb, rest[0], options(rest[1:]))
        if verb == "get-or-run":
            return self.flights.get_or_run(client, rest[0], **options(rest[1:]))
        if verb == "calls":
            return self.flights.calls(rest[0])
        if verb == "inspect":
            lock = self.finish(client.inspect(rest[0]))
            if rest[1] == "language":
                return "known" if lock.holder and lock.holder.language else "none"
            if rest[1] == "label":
                return (lock.holder and lock.holder.label) or "none"
            return str(lock.waiters) if rest[1] == "waiters" else getattr(lock, rest[1])
        if verb == "adopt":
            return self.finish(client.adopt(rest[0]))
        if verb == "rate":
            return self.rate(client, rest[0], rest[1], **options(rest[2:]))
        if verb == "break":
            return self.finish(client.break_lock(rest[0]))
        if verb == "ping":
            statuses = self.finish(client.ping(**({"timeout": 1.0} | options(rest))))
            return f"up={sum(status.error is None for status in statuses)}"
        if verb == "close":
            return self.finish(client.close(**options(rest))) or "ok"
        if verb in ATOMIC:
            return self.atomic.call(slot[0], client.atomic(), verb, rest)
        lease = self.slots[slot]
        if verb == "await-lost":
            self.finish(lease.wait_lost(int(rest[0]) / 1000))
            return lease.lost_reason or "none"
        if verb == "await-wanted":
            return self.finish(lease.wait_wanted(int(rest[0]) / 1000))
        if verb in ("held", "name", "fence", "remaining"):
            return getattr(lease, verb)
        if verb == "names":
            return ",".join(lease.names)
        if verb == "lost":
            return lease.lost_reason or "none"
        method = {"ensure": lease.ensure_held}.get(verb) or getattr(lease, verb)
        value = self.finish(method(**options(rest)))
        return "ok" if value is None else value

    def rate(
        self, client: Any, verb: str, name: str, n: int = 1, wait: float | None = None, plus: str = "", each: int = 1, **rate: Any
    ) -> str:
        limit = client.rate_limit(name, **rate)
        if plus:
            other, most = plus.split(":")
            limit = limit.plus(client.rate_limit(other, int(most), rate["per"]), each)
        if verb == "reset":
            return self.finish(limit.reset()) or "ok"
        if verb == "give-back":
            return self.finish(limit.give_back(n)) or "ok"
        given = {"take": (n,), "acquire": (n,), "peek": ()}[verb]
        options = {"wait": wait} if verb == "acquire" else {}
        said = self.finish(getattr(limit, verb)(*given, **options))
        return f"{'allowed' if said else 'refused'},{said.remaining}"

    def check(self, outcome: Outcome, expected: str) -> None:
        if variable := re.fullmatch(r"store ([A-Z][A-Z0-9]*)", expected):
            assert outcome.error is None, outcome
            self.variables[variable[1]] = outcome.value
            return
        parts = words(expected)
        value, error = outcome.value, outcome.error
        if not parts:
            assert error is None and value is not None, outcome
            return
        if re.match(r"fence[=>]", parts[0]):
            assert error is None, outcome
        else:
            self.main(outcome, parts.pop(0))
        for part in parts:
            key, sign, wanted = re.fullmatch(r"(\w+)([=>])(.*)", part, re.DOTALL).groups()  # type: ignore[union-attr]
            if key == "fence":
                seen: Any = error.current_fence if isinstance(error, quorlock.StaleFenceError) else value
                fence = seen if isinstance(seen, int) else seen.fence
                if sign == ">":
                    assert fence > int(self.variables[wanted]), outcome
                else:
                    wanted = wanted if wanted.isdigit() else self.variables.setdefault(wanted, str(fence))
                    assert str(fence) == wanted, outcome
            elif key == "in":
                low, high = wanted.split("..")
                assert int(low) <= outcome.ms <= int(high), outcome
            elif key == "text":
                assert wanted in str(error), outcome
            elif key == "hides":
                assert error is not None
                shown = str(error) + repr(error) + json.dumps(error.__dict__)
                assert wanted not in shown, outcome
            elif key == "outcome":
                assert error is not None and error.outcome == wanted, outcome
            elif key == "attempts":
                assert (error or value).attempts == int(wanted), outcome
            elif key == "servers":
                assert error is not None and len(error.servers) == int(wanted), outcome
            elif key == "cause":
                assert error is not None and any(wanted in cause for _, cause in error.servers), outcome
            else:
                raise AssertionError(f"unknown part {part}")

    def main(self, outcome: Outcome, wanted: str) -> None:
        value, error = outcome.value, outcome.error
        if error is not None:
            assert error.kind == wanted, outcome
        elif match := re.fullmatch(r"(\d+)\.\.(\d+)", wanted):
            assert int(match[1]) <= int(value * 1000) <= int(match[2]), outcome
        elif wanted == "held":
            assert hasattr(value, "fence"), outcome
        elif wanted == "none" and value is None:
            pass
        else:
            shown = value.read if isinstance(value, Committed) else value
            shown = str(value).lower() if isinstance(value, bool) else shown
            assert shown == wanted, outcome


@pytest.fixture(params=["sync", "async"])
def scenario(request: pytest.FixtureRequest, bed: Bed) -> Iterator[Scenario]:
    if request.param == "sync":
        scenario = Scenario(bed, quorlock.Client, lambda value: value)
        yield scenario
        scenario.close()
    else:
        loop = Loop()
        scenario = Scenario(bed, quorlock.AsyncClient, loop.finish)
        yield scenario
        scenario.close()
        loop.close()


@pytest.fixture
def scenario_on_a_cluster() -> Iterator[Scenario]:
    bed = Bed("cluster")
    scenario = Scenario(bed, quorlock.Client, lambda value: value)
    yield scenario
    scenario.close()
    bed.close()


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_conformance(scenario: Scenario, file: Path) -> None:
    run(scenario, file)


@pytest.mark.parametrize("file", ON_A_CLUSTER, ids=lambda file: file.stem)
def test_conformance_on_a_cluster(scenario_on_a_cluster: Scenario, file: Path) -> None:
    run(scenario_on_a_cluster, file)


@pytest.fixture(scope="module")
def stores() -> Iterator[dict[str, Bed]]:
    beds: dict[str, Bed] = {}
    yield beds
    for bed in beds.values():
        bed.close()


NOT_ON_STORES = dict(line.split()[:2] for line in (FOLDER / "not_on_stores.txt").read_text(encoding="utf-8").splitlines())
ON_STORES = [
    pytest.param(kind, file.stem, marks=pytest.mark.xdist_group(kind))
    for kind in ("postgresql", "etcd", "mysql", "zookeeper")
    for file in FILES
    if {kind, "all"}.isdisjoint(NOT_ON_STORES.get(file.stem, "").split(","))
]


@pytest.mark.parametrize(("kind", "name"), ON_STORES)
def test_conformance_on_a_store(stores: dict[str, Bed], kind: str, name: str, request: pytest.FixtureRequest) -> None:
    if kind not in stores:
        stores[kind] = Bed(kind)
    scenario = Scenario(stores[kind], quorlock.Client, lambda value: value)
    request.addfinalizer(scenario.close)
    run(scenario, FOLDER / f"{name}.scenario")


def run(scenario: Scenario, file: Path) -> None:
    for number, text in enumerate(file.read_text(encoding="utf-8").splitlines(), 1):
        if text.strip() and not text.startswith("#"):
            try:
                scenario.line(text)
            except Exception as error:
                raise AssertionError(f"{file.name}:{number}: {text}: {error}") from error


def test_words() -> None:
    assert words(r'a try "x y" text="say \"hi\" \\" "ab"*3 ""') == ["a", "try", "x y", 'text=say "hi" \\', "ababab", ""]
    assert quoted('a "b"\\') == r'"a \"b\"\\"'
