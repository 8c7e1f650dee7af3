"""Functions that are passed to a lock, an election, a job or a transaction: those that would not run, and those that fail."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import Future
from typing import Any

import pytest
import redis.asyncio

from quorlock import AsyncClient, AsyncTransaction, Client, InvalidArgumentError, ResultNotStoredError, Transaction, current_lease


async def coroutine(_: object) -> None: ...


def generator(_: object) -> Iterator[None]:
    yield


async def async_generator(_: object) -> AsyncIterator[None]:
    yield


@pytest.mark.parametrize("lazy", [coroutine, generator, async_generator])
def test_a_body_that_does_not_run_is_an_error(client: Client, lazy: Any) -> None:
    job = client.run_once("report", keep=60)
    for body in (lazy, lambda argument: lazy(argument)):
        with pytest.raises(InvalidArgumentError, match="^body "):
            job.run(body)
        with pytest.raises(InvalidArgumentError, match="^body "):
            client.atomic().transaction("n", body)
    assert job.attempt(lambda _: "sent").how == "ran"


def test_an_async_job_that_forgets_to_await_is_not_done(url: str) -> None:
    @functools.wraps(coroutine)
    async def forgetful(lease: object) -> Any:
        return coroutine(lease)

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as client:
            job = client.run_once("report", keep=60)
            with pytest.raises(InvalidArgumentError, match="has not run"):
                await job.run(forgetful)
            assert (await job.attempt(coroutine)).how == "ran"

    asyncio.run(main())


def logged(function: Any) -> Any:
    return functools.wraps(function)(lambda *args: function(*args))


class Handler:
    async def __call__(self, _: object) -> bool:
        await asyncio.sleep(0)
        return current_lease().held


def runners(client: Any) -> list[Any]:
    """Return every way to run a function of one argument. The first two record nothing."""
    job, tick = client.run_once(lambda: "a", keep=60), client.scheduled(lambda: "b", every=3600)
    return [
        lambda body: client.locked("c")(body)(None),
        client.election("d").run,
        lambda body: job(body)(None),
        lambda body: tick(body)(None),
        lambda body: client.atomic().transaction("n", body),
    ]


MANAGERS = [contextlib.contextmanager(generator), contextlib.asynccontextmanager(async_generator)]


@pytest.mark.parametrize("lazy", [coroutine, generator, async_generator, Handler(), *MANAGERS])
def test_a_wrapper_does_not_hide_that_a_function_has_not_run(client: Client, lazy: Any) -> None:
    for run in runners(client):
        for body in (lazy, logged(lazy), functools.partial(logged(lazy))):
            with pytest.raises(InvalidArgumentError, match="has not run|is async|is a generator"):
                run(body)
    assert not any(client.inspect(name).held for name in "abcd")


def test_a_wrapper_may_run_what_it_wraps(client: Client) -> None:
    for run in runners(client)[:2]:
        assert run(functools.wraps(generator)(lambda _: list(generator(_)))) == [None]
        assert run(functools.wraps(coroutine)(lambda _: asyncio.run(Handler()(_)))) is True


@pytest.mark.parametrize("make", [generator, async_generator, MANAGERS[0], lambda _: Future(), lambda _: map(str, "ab"), lambda _: (x for x in "ab")])
def test_unfinished_work_is_refused_unless_it_is_inside_a_list(client: Client, make: Any) -> None:
    work = make(None)
    for run in runners(client):
        with pytest.raises(InvalidArgumentError, match="has not run|unfinished work"):
            run(lambda _: work)
    assert all(run(lambda _: [work]) == [work] for run in runners(client)[:2])
    assert client.stats().holding == 0


def test_only_a_job_refuses_a_returned_function(client: Client) -> None:
    assert runners(client)[0](lambda _: logged) is logged
    job = client.scheduled("job", every=60).at(1_750_000_000)
    with pytest.raises(InvalidArgumentError, match="unfinished work"):
        job.run(lambda _: logged)
    assert job.attempt(lambda _: None).ran


def test_an_awaitable_client_and_a_finished_future_are_values(client: Client) -> None:
    finished: Future[int] = Future()
    finished.set_result(1)
    for value in redis.asyncio.Redis(), finished:
        assert runners(client)[0](lambda _, value=value: value) is value


def test_a_job_that_returns_a_running_future_is_done(client: Client, url: str) -> None:
    async def start(_: object) -> Any:
        return asyncio.get_running_loop().create_future()

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as twin:
            for job in twin.run_once("async", keep=60), twin.scheduled("async", every=60).at(1_750_000_000):
                with pytest.raises(InvalidArgumentError, match="unfinished work"):
                    await job.run(start)

    asyncio.run(main())
    for job in client.run_once("blocking", keep=60), client.scheduled("blocking", every=60).at(1_750_000_000):
        with pytest.raises(InvalidArgumentError, match="unfinished work"):
            job.run(lambda _: Future())
    for name in "async", "blocking":
        assert client.scheduled(name, every=60).at(1_750_000_000).attempt(print).skipped == "done"
        with pytest.raises(ResultNotStoredError, match="has already run"):
            client.run_once(name, keep=60).run(print)


def test_an_async_function_must_await_its_follow_up(url: str) -> None:
    async def prepare(_: object) -> Any:
        return asyncio.sleep(0, "sent")

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as client:
            for run in runners(client):
                with pytest.raises(InvalidArgumentError, match="await it in the body"):
                    await run(prepare)

    asyncio.run(main())


def test_the_async_client_runs_wrapped_functions_under_the_lock(url: str) -> None:
    @functools.wraps(coroutine)
    async def forgetful(lease: object) -> Any:
        return coroutine(lease)

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as client:
            for run in runners(client):
                with pytest.raises(InvalidArgumentError, match="await it in the body"):
                    await run(logged(forgetful))
            for run in runners(client)[:4]:
                assert await run(functools.partial(logged(Handler()))) is True
            with pytest.raises(InvalidArgumentError, match="hold the lock around the code that consumes it"):
                await runners(client)[0](MANAGERS[1])

    asyncio.run(main())


def test_a_body_that_raises_after_inconsistent_reads_runs_again(url: str, client: Client) -> None:
    atomic = client.atomic()
    for key in "ab":
        atomic.compare_and_set(key, None, "50")

    def audit(tx: Transaction) -> None:
        first = int(tx.get("a") or 0)
        if tx.attempt == 1:
            atomic.transfer("b", "a", 10)
        raise ValueError(first + int(tx.get("b") or 0))

    async def async_audit(tx: AsyncTransaction) -> None:
        first = int(await tx.get("a") or 0)
        if tx.attempt == 1:
            atomic.transfer("b", "a", 10)
        raise ValueError(first + int(await tx.get("b") or 0))

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as other:
            await other.atomic().transaction(["a", "b"], async_audit)

    with pytest.raises(ValueError, match="^100$"):
        atomic.transaction(["a", "b"], audit)
    with pytest.raises(ValueError, match="^100$"):
        asyncio.run(main())
