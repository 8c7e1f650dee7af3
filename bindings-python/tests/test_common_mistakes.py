"""Common mistakes cause an error or a warning that says what to write instead."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

import pytest
import redis
import redis.asyncio
from bed import Bed, until

import quorlock
from quorlock import AsyncClient, Client, InvalidArgumentError, LockBusyError


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_redis_py_arguments_and_methods_are_refused_with_advice(kind: Any, url: str, bed: Bed) -> None:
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


def test_a_plain_with_on_an_async_lock_is_refused(url: str) -> None:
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
