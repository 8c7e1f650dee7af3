"""Common mistakes cause an error or a warning that says what to write instead."""

import asyncio
import contextlib
import contextvars
import functools
import re
import warnings
from collections.abc import Callable, Generator
from typing import Any

import pytest
import redis
import redis.asyncio
from bed import Bed, until

import quorlock
from quorlock import AsyncClient, Client, DeadlockError, InvalidArgumentError, LockBusyError, current_lease


def test_the_blocking_client_refuses_to_deadlock_its_event_loop(client: Client) -> None:
    async def main() -> None:
        entered, done = asyncio.Event(), asyncio.Event()

        async def holder() -> None:
            with client.lock("a"), client.semaphore("pool", 2):
                entered.set()
                await done.wait()

        task = asyncio.create_task(holder())
        await entered.wait()
        waits: list[Callable[[], object]] = [
            client.lock("a").acquire,
            client.lock("a", reentrant=True).acquire,
            client.lock_all(["0", "a"]).acquire,
            client.semaphore("pool", 2, n=2).acquire,
            client.election("a").campaign,
            client.locked("a", busy="skip")(lambda: None),
            client.run_once("a", keep=0, busy="skip")(lambda: None),
        ]
        for wait in waits:
            with pytest.raises(DeadlockError, match="use AsyncClient"):
                wait()
        # These calls end without the holder.
        assert client.try_acquire("a") is None
        with client.lock("b"), client.semaphore("pool", 2):
            pass
        waiter = asyncio.create_task(asyncio.to_thread(lambda: client.acquire("a").release()))
        done.set()
        await asyncio.gather(task, waiter)

    asyncio.run(main())


def test_a_possible_deadlock_of_the_event_loop_is_logged(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    async def second() -> None:
        with pytest.raises(LockBusyError):
            client.acquire("a", wait=0.5)

    async def main() -> None:
        lease = client.acquire("a")
        await asyncio.create_task(second())
        lease.release()

    asyncio.run(main())
    assert "use AsyncClient" in caplog.text


def test_skip_does_not_hide_a_deadlock(client: Client, url: str) -> None:
    with client.lock("a"):
        with pytest.raises(DeadlockError):
            client.locked("a", busy="skip")(lambda: 1)()
        with pytest.raises(DeadlockError):
            client.run_once("a", keep=0, busy="skip").run(lambda lease: 1)
        assert client.locked("a", wait=0, busy="skip")(lambda: 1)() is None

    async def work() -> None:
        raise AssertionError("must not run")

    async def main() -> None:
        async with AsyncClient(url) as client, client.lock("a"):
            with pytest.raises(DeadlockError):
                await client.locked("a", busy="skip")(work)()
            with pytest.raises(DeadlockError):
                await client.run_once("a", keep=0, busy="skip")(work)()

    asyncio.run(main())


def test_current_lease_inside_with(client: Client, url: str) -> None:
    with client.lock("a") as outer:
        with client.acquire("b") as inner:
            assert current_lease() is inner
        assert current_lease() is outer

    def dependency() -> Generator[None, None, None]:
        with client.lock("a"):
            yield

    block = dependency()
    next(block)
    contextvars.copy_context().run(next, block, None)
    with pytest.raises(LookupError):
        current_lease()

    async def main() -> None:
        async with AsyncClient(url) as client:

            async def name_of(name: str) -> str:
                async with client.lock(name):
                    await asyncio.sleep(0)
                    return current_lease().name

            assert list(await asyncio.gather(name_of("a"), name_of("b"))) == ["a", "b"]

    asyncio.run(main())


def test_a_block_does_not_replace_the_lease_of_a_decorated_function(client: Client, url: str) -> None:
    def write() -> str:
        with client.semaphore("pool", 2):
            return current_lease().name

    assert client.locked("a")(write)() == "a"
    assert client.run_once("job", keep=0, codec="json")(write)() == "job"
    with client.lock("outer"):
        assert client.locked("a")(client.locked("b")(write))() == "b"
        assert write() == "pool"
    outlives = client.locked("a")(contextvars.copy_context)()
    assert (outlives.run(write), outlives.run(current_lease).name) == ("pool", "a")

    async def main() -> None:
        async with AsyncClient(url) as client:

            async def write() -> str:
                async with client.semaphore("pool", 2):
                    return current_lease().name

            assert await client.locked("a")(write)() == "a"
            assert await client.run_once("job", keep=0, codec="json")(write)() == "job"

    asyncio.run(main())


def test_a_name_function_keeps_its_own_defaults(client: Client) -> None:
    @client.locked(lambda order, region="eu": f"{region}/{order}")
    def pay(order: int, region: str | None = None, dry_run: bool = False) -> str:
        return current_lease().name

    assert [pay(1), pay(1, dry_run=True), pay(1, "us"), pay(1, region="us", dry_run=True)] == ["eu/1", "eu/1", "us/1", "us/1"]


def test_a_name_function_gets_the_arguments_that_it_declares(client: Client) -> None:
    def pay(user: str, number: int = 7, *, body: object = None) -> str:
        return current_lease().name

    by_number = client.locked(lambda number: f"orders/{number}")(pay)
    assert [by_number("u", 1), by_number(user="u", number=2, body={}), by_number("u")] == ["orders/1", "orders/2", "orders/7"]
    assert client.run_once(lambda number: f"jobs/{number}", keep=0, codec="json")(pay)("u", 3) == "jobs/3"
    assert client.locked(lambda: "all")(pay)("u") == "all"
    # A function that takes every argument of the call gets them as they are, whatever it names them.
    assert client.locked(lambda a, b: f"{a}/{b}")(pay)("u", 1) == "u/1"
    assert client.locked(lambda *args, **kwargs: f"{len(args)}/{len(kwargs)}")(pay)("u", body=1) == "1/1"

    @functools.wraps(pay)
    def with_user(number: int) -> str:
        return pay("u", number)

    assert client.locked(lambda number: f"orders/{number}")(with_user)(5) == "orders/5"
    with pytest.raises(InvalidArgumentError, match="takes 'id', which is not a parameter"):
        client.locked(lambda id: f"orders/{id}")(lambda self, number: None)


def test_a_name_that_looks_like_a_template_is_reported(client: Client) -> None:
    def pay(number: int) -> str:
        return current_lease().name

    async def pay_async(number: int) -> None: ...

    twin = AsyncClient("memory://mistakes")
    decorations: list[Callable[[str], object]] = [
        lambda name: client.locked(name)(pay),
        lambda name: client.run_once(name, keep=0)(pay),
        lambda name: twin.locked(name)(pay_async),
        lambda name: twin.run_once(name, keep=0)(pay_async),
    ]
    for decorate in decorations:
        for name in ("orders/{number}", "orders/{number.real}", "orders/{number:03}"):
            with pytest.warns(UserWarning, match=re.escape(f"lambda number: f{name!r}")) as warned:
                decorate(name)
            assert warned[0].filename == __file__
        with warnings.catch_warnings(action="error"):
            decorate("{orders}/all")
    with warnings.catch_warnings(action="ignore"):
        assert client.locked("orders/{number}")(pay)(1) == "orders/{number}"
    asyncio.run(twin.close())


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_redis_py_habits(kind: Any, url: str, bed: Bed) -> None:
    def run(call: Callable[[], Any]) -> None:
        if asyncio.iscoroutine(result := call()):
            asyncio.run(result)

    client = kind(url)
    habits: list[tuple[Callable[[], Any], type[Exception], str]] = [
        (lambda: client.lock("a", timeout=5), TypeError, "ttl=.*wait="),
        (lambda: client.locked("a", timeout=5), TypeError, "ttl=.*wait="),
        (lambda: client.run_once("a", keep=1, timeout=5), TypeError, "ttl=.*wait="),
        (lambda: client.rw_lock("a").read(blocking_timeout=5), TypeError, "use wait="),
        (lambda: client.acquire("a", blocking=False), TypeError, "try_acquire"),
        (lambda: client.lock("a").acquire(blocking=False), TypeError, "try_acquire"),
        (lambda: client.lock("a").acquire(timeout=5), TypeError, r"wait=.*client\.lock"),
        (lambda: client.lock("a", tll=5), TypeError, "unexpected keyword argument 'tll'$"),
        (lambda: client.lock("a").release(), AttributeError, r"lease\.release\(\)"),
        (lambda: client.semaphore("a", 2).release(), AttributeError, r"lease\.release\(\)"),
        (lambda: client.lock("a").locked(), AttributeError, "inspect"),
        (lambda: kind(host="localhost", port=6379), TypeError, "'host': pass a URL"),
        (lambda: kind(redis.Redis.from_url(url)), InvalidArgumentError, "from_redis"),
        (lambda: kind([redis.asyncio.Redis.from_url(url)]), InvalidArgumentError, "from_redis"),
    ]
    for call, error, advice in habits:
        with pytest.raises(error, match=advice):
            run(call)
    assert "cmdstat_get:" not in bed.cmd(0, "INFO", "commandstats")
    run(client.close)


def test_with_on_an_async_lock(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client, client.lock("a") as lease:
            entered: Any
            for entered in (client.lock("b"), client.semaphore("b", 1), lease):
                with pytest.raises(TypeError, match="needs `async with`"), entered:
                    pass
                with pytest.raises(TypeError, match="needs `async with`"):
                    contextlib.ExitStack().enter_context(entered)

    asyncio.run(main())


def test_the_label_appears_in_errors_and_events(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    lease = client.acquire("a", label="invoice-run")
    with pytest.raises(LockBusyError, match="retry") as busy:
        client.acquire("a", wait=0, label="retry")
    client.break_lock("a")
    with pytest.raises(quorlock.LockLostError, match="invoice-run") as lost:
        lease.confirm()
    assert (busy.value.label, lost.value.label) == ("retry", "invoice-run")
    until(lambda: any(getattr(record, "quorlock", {}).get("label") == "invoice-run" for record in caplog.records))


def test_ping_has_a_default_timeout(client: quorlock.Client, url: str, bed: Bed) -> None:
    async def ping() -> list[quorlock.ServerStatus]:
        async with AsyncClient("memory://mistakes") as client:
            return await client.ping()

    assert len(asyncio.run(ping())) == 1
    bed.ask("freeze", 0)
    assert client.ping()[0].error is not None
    bed.ask("thaw", 0)
