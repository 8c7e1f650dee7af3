"""Rate limits, blocking and in asyncio."""

import asyncio
import math
import pickle
import signal
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import FrozenInstanceError
from typing import Any

import pytest
from bed import Bed, finish, line, python, until
from test_process import Fork, wait_child

import quorlock
from quorlock import (
    AsyncClient,
    Client,
    ClosedError,
    Decision,
    InvalidArgumentError,
    LockBusyError,
    ServerRefusedError,
    UnavailableError,
)

HOUR = 3600
# These tests are not about servers that are late.
PATIENT = 2.0
TTL = 2 * PATIENT  # for so long a wait without a limit tries through an outage
Run = Callable[[Callable[[Any], Awaitable[None]], str | list[str]], None]


class Blocking:
    """The blocking verbs as coroutines, for tests that are written once for both halves."""

    def __init__(self, verbs: Any) -> None:
        self._verbs = verbs

    def rate_limit(self, *args: Any, **options: Any) -> Any:
        return Blocking(self._verbs.rate_limit(*args, **options))

    def __getattr__(self, name: str) -> Any:
        verb = getattr(self._verbs, name)
        if name == "name":
            return verb

        async def call(*args: Any, **options: Any) -> Any:
            return verb(*args, **options)

        return call


@pytest.fixture(params=["sync", "async"])
def run(request: pytest.FixtureRequest) -> Run:
    """Runs a body with a client of one half or the other."""

    def run(body: Callable[[Any], Awaitable[None]], urls: str | list[str]) -> None:
        async def main() -> None:
            if request.param == "async":
                async with AsyncClient(urls, server_timeout=PATIENT, ttl=TTL) as client:
                    await body(client)
            else:
                with Client(urls, server_timeout=PATIENT, ttl=TTL) as client:
                    await body(Blocking(client))

        asyncio.run(main())

    return run


def asked(bed: Bed) -> int:
    """How many calls the server has got since its monitor was started."""
    return int(bed.ask("monitor", 0, "calls"))


def test_a_burst_is_taken_at_once_and_no_more(run: Run, url: str, bed: Bed) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("api", 60, HOUR, burst=5)
        assert limiter.name == "api"
        assert await limiter.peek() == Decision(True, 5, 0, 0)
        taken = await limiter.take(2)
        assert taken and (taken.allowed, taken.remaining, taken.retry_after) == (True, 3, 0)
        assert 110 < taken.full_after <= 120
        assert (await limiter.take(2)).remaining == 1
        refused = await limiter.take(2)
        assert not refused and (refused.allowed, refused.remaining) == (False, 1), "all or none"
        assert 50 < refused.retry_after <= 60 and 230 < refused.full_after <= 240
        assert isinstance(refused.retry_after, float) and isinstance(refused.remaining, int)
        assert await limiter.take(), "what was refused has taken nothing"
        peeked = await limiter.peek()
        assert not peeked and peeked.remaining == 0 and 50 < peeked.retry_after <= 60

        assert not await client.rate_limit("api", 60, HOUR, burst=5).take(), "the name is what is limited"
        assert await client.rate_limit("other", 1, HOUR).take()
        assert await limiter.reset() is None
        assert await limiter.peek() == Decision(True, 5, 0, 0)
        assert bed.cmd(0, "KEYS", "*api*") == []

    run(body, url)


def test_many_tokens_are_one_command(run: Run, url: str, bed: Bed) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("api", 2**32, HOUR)
        assert await limiter.take()
        bed.ask("monitor", 0, "start")
        assert (await limiter.take(10**6)).remaining > 4 * 10**9
        assert await limiter.acquire(10**6)
        assert asked(bed) == 2

    run(body, url)


def test_a_batch_is_one_command_and_decides_the_next_calls(run: Run, url: str, bed: Bed) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("api", 10, HOUR, batch=4)
        assert (await limiter.take()).remaining == 9
        bed.ask("monitor", 0, "start")
        taken = await limiter.take(2)
        assert taken == Decision(True, 7, 0, taken.full_after) and 1380 < taken.full_after <= 1440
        assert (await limiter.acquire()).remaining == 6
        assert bed.ask("monitor", 0, "count") == "0"
        assert (await limiter.take()).remaining == 5
        assert asked(bed) == 1
        refused = await limiter.take(6)
        assert not refused and refused.remaining == 5 and 300 < refused.retry_after <= 360
        await limiter.reset()
        assert (await limiter.peek()).remaining == 10

    run(body, url)


def test_a_child_has_nothing_left_of_a_batch(client: Client, fork: Fork) -> None:
    limiter = client.rate_limit("api", 10, HOUR, batch=5)
    assert limiter.take().remaining == 9
    # It takes the other five, and has four of them left.
    assert wait_child(fork(lambda: limiter.take().remaining)) == 4
    assert [limiter.take().allowed for _ in range(5)] == [True] * 4 + [False]


def test_a_decision_is_a_value() -> None:
    decision = Decision(False, 1, 0.5, 2.0)
    assert pickle.loads(pickle.dumps(decision)) == decision and not decision
    with pytest.raises(FrozenInstanceError):
        decision.allowed = True  # type: ignore[misc]


def test_acquire_waits_until_the_tokens_are_there(run: Run, url: str) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("api", 10, 1, burst=2)
        begin = time.monotonic()
        assert await limiter.take(2)
        assert await limiter.acquire(2, wait=20)
        # The sleep may be late, not early.
        assert time.monotonic() - begin > 0.195

    run(body, url)


def test_a_wait_that_would_be_too_long_ends_at_once(run: Run, url: str) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("slow", 1, HOUR)
        assert await limiter.acquire(wait=0)
        begin = time.monotonic()
        for wait in (60, 0, 0.5):
            with pytest.raises(LockBusyError) as caught:
                await limiter.acquire(wait=wait)
            assert (caught.value.name, caught.value.attempts) == ("slow", 1)
        assert time.monotonic() - begin < 20

    run(body, url)


def test_tasks_are_served_in_order(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url, server_timeout=PATIENT) as client:
            limiter = client.rate_limit("api", 4, 1, burst=1)
            served: list[int] = []

            async def wait(number: int) -> None:
                assert await limiter.acquire()
                served.append(number)

            assert await limiter.take()
            await asyncio.gather(*(wait(number) for number in range(10)))
            assert served == list(range(10))

    asyncio.run(main())


def test_cancelling_a_task_ends_its_wait(url: str, bed: Bed) -> None:
    async def main() -> None:
        async with AsyncClient(url, server_timeout=PATIENT) as client:
            limiter = client.rate_limit("api", 1, HOUR)
            assert await limiter.take()
            bed.ask("monitor", 0, "start")
            waits = [asyncio.create_task(limiter.acquire()) for _ in range(3)]
            # Each has its tokens reserved, one after the other, and gives them back.
            await asyncio.to_thread(until, lambda: asked(bed) == 3)
            begin = time.monotonic()
            for number in (2, 0):
                waits[number].cancel()
                with pytest.raises(asyncio.CancelledError):
                    await waits[number]
            await asyncio.to_thread(until, lambda: asked(bed) == 5)
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.05):
                    await limiter.acquire()
            await limiter.reset()
            assert await limiter.take(), "they have taken none"
            waits[1].cancel()
            with pytest.raises(asyncio.CancelledError):
                await waits[1]
            assert time.monotonic() - begin < 10

    asyncio.run(main())


INTERRUPTED = """
import quorlock, sys
limiter = quorlock.Client(sys.argv[1], server_timeout=2).rate_limit("api", 1, 3600)
assert limiter.take()
print("ready", flush=True)
sys.stdin.readline()
limiter.acquire()
"""


def test_ctrl_c_ends_a_wait(url: str, bed: Bed, client: Client) -> None:
    process = python(INTERRUPTED, url)
    assert line(process) == "ready"
    bed.ask("monitor", 0, "start")
    assert process.stdin is not None
    process.stdin.write("\n")
    until(lambda: asked(bed) == 1)
    begin = time.monotonic()
    process.send_signal(signal.SIGINT)
    _, errors = finish(process)
    assert errors.rstrip().endswith("KeyboardInterrupt")
    assert time.monotonic() - begin < 5
    limiter = client.rate_limit("api", 1, HOUR)
    limiter.reset()
    assert limiter.peek().remaining == 1


WRONG: list[tuple[str, tuple[Any, ...], dict[str, Any]]] = [
    ("name", ("", 1, 1), {}),
    ("name", (5, 1, 1), {}),
    ("name", ("\ud800", 1, 1), {}),
    *(("limit", ("a", limit, 1), {}) for limit in (-1, 2**32 + 1, 2**70, True, 1.0, "1", None)),
    *(("per", ("a", 1, per), {}) for per in (0, -1, 0.0001, math.nan, math.inf, "1", None, True, 2**40)),
    *(("burst", ("a", 1, 1), {"burst": burst}) for burst in (0, -1, 2**32 + 1, 2**70, True, 1.0, "1")),
    ("burst", ("a", 1, 365 * 24 * HOUR), {"burst": 2}),
    *(("batch", ("a", 9, 1), {"batch": batch}) for batch in (0, -1, 10, 2**70, True, 1.0, "1")),
    ("batch", ("a", 9, 1), {"burst": 3, "batch": 4}),
]


def test_what_is_wrong_is_told_by_name_before_anything_is_sent(run: Run, url: str, bed: Bed) -> None:
    async def body(client: Any) -> None:
        bed.ask("monitor", 0, "start")
        for parameter, args, options in WRONG:
            with pytest.raises(InvalidArgumentError, match=f"^{parameter} = "):
                client.rate_limit(*args, **options)
        limiter = client.rate_limit("a", 10, 1, burst=5)
        wrong: Any
        for wrong in (-1, 6, 2**70, True, 1.0, "1", None):
            for verb in (limiter.take, limiter.acquire):
                with pytest.raises(InvalidArgumentError, match="^n = "):
                    await verb(wrong)
        for wrong in (-1, math.nan, "1", True, 2**40):
            with pytest.raises(InvalidArgumentError, match="^wait = "):
                await limiter.acquire(1, wait=wrong)
        assert bed.ask("monitor", 0, "count") == "0"

    run(body, url)


def test_a_key_of_another_kind_is_refused(run: Run, url: str, bed: Bed) -> None:
    async def body(client: Any) -> None:
        bed.cmd(0, "RPUSH", "lock:{a}:rate", "x")
        limiter = client.rate_limit("a", 10, 1)
        for verb in (limiter.take, limiter.acquire, limiter.peek):
            with pytest.raises(ServerRefusedError, match="holds a list, not a rate") as caught:
                await verb()
            assert caught.value.name == "a"

    run(body, url)


def test_a_majority_decides(run: Run, bed: Bed) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("api", 3, HOUR)
        assert await limiter.take()
        bed.ask("kill", 0)
        assert await limiter.acquire(wait=5)
        assert (await limiter.take()).remaining == 0
        assert not await limiter.take()
        await limiter.reset()
        assert (await limiter.peek()).remaining == 3
        bed.ask("kill", 1)
        for verb in (limiter.take, limiter.acquire, limiter.peek, limiter.reset):
            with pytest.raises(UnavailableError) as caught:
                await verb()
            assert len(caught.value.servers) == 3 and caught.value.name == "api"

    run(body, bed.servers(3))


def test_a_closed_client_limits_nothing(run: Run, url: str) -> None:
    async def body(client: Any) -> None:
        limiter = client.rate_limit("api", 1, HOUR)
        await client.close()
        for verb in (limiter.take, limiter.acquire, limiter.peek, limiter.reset):
            with pytest.raises(ClosedError):
                await verb()

    run(body, url)


def test_closing_the_client_ends_the_waits(url: str, bed: Bed) -> None:
    async def main() -> None:
        client = AsyncClient(url, server_timeout=PATIENT)
        limiter = client.rate_limit("api", 1, HOUR)
        assert await limiter.take()
        bed.ask("monitor", 0, "start")
        waits = [asyncio.create_task(limiter.acquire()) for _ in range(2)]
        await asyncio.to_thread(until, lambda: asked(bed) == 2)
        await client.close()
        for ended in await asyncio.gather(*waits, return_exceptions=True):
            assert isinstance(ended, ClosedError)

    asyncio.run(main())


HAMMER = """
import quorlock, sys, threading, time
limiter = quorlock.Client(sys.argv[1], server_timeout=2).rate_limit("api", 300, 1, burst=7)
admitted = []

def hammer(waiting):
    until = time.monotonic() + 1.5
    while time.monotonic() < until:
        # Some wait for it, some ask again and again.
        if limiter.acquire() if waiting else limiter.take():
            admitted.append(1)

threads = [threading.Thread(target=hammer, args=[number % 2]) for number in range(4)]
print("ready", flush=True)
sys.stdin.readline()
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(len(admitted))
"""


def test_threads_and_processes_are_never_admitted_more_than_the_limit(url: str, bed: Bed) -> None:
    def now() -> float:
        seconds, micros = bed.cmd(0, "TIME")
        return int(seconds) + int(micros) / 1e6

    processes = [python(HAMMER, url) for _ in range(2)]
    for process in processes:
        assert line(process) == "ready"
    began = now()
    outputs: list[tuple[str, str]] = []
    waits = [threading.Thread(target=lambda p=p: outputs.append(finish(p, "\n"))) for p in processes]
    for wait in waits:
        wait.start()
    for wait in waits:
        wait.join()
    allowed = 7 + (now() - began) * 300
    assert all(errors == "" for _, errors in outputs), outputs
    admitted = sum(int(count) for count, _ in outputs)
    assert 7 < admitted <= allowed, outputs


def test_it_belongs_to_the_process(client: Client) -> None:
    limiter = client.rate_limit("api", 1, 1)
    assert repr(limiter) == "<quorlock.RateLimit 'api'>"
    with pytest.raises(TypeError, match="cannot be copied or pickled"):
        pickle.dumps(limiter)
