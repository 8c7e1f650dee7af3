"""A signal handler raises while a block's last statement runs an operator in C. Python delivers that on entering `__exit__`."""
# mypy: ignore-errors

import _thread
import asyncio
import contextlib
import functools
import inspect
import pickle
import signal
import sqlite3
from unittest import mock

import pytest

from quorlock import AsyncClient, AsyncLease, AsyncLock, Client, ClosedError, Lease, Lock, sql


class TimeLimit(BaseException):
    pass


class Signal:
    """`-Signal()` is an operator during which the signal arrives. It runs no Python code."""

    __neg__ = staticmethod(functools.partial(_thread.interrupt_main, signal.SIGUSR1))


@pytest.fixture
def server_timeout():
    return 10


@pytest.fixture(autouse=True)
def handler():
    def expire(*_):
        raise TimeLimit

    previous = signal.signal(signal.SIGUSR1, expire)
    yield
    signal.signal(signal.SIGUSR1, previous)


def block(manager):
    with pytest.raises(TimeLimit) as caught, manager:
        _ = -Signal()
    return caught.value


async def async_block(manager):
    with pytest.raises(TimeLimit) as caught:
        async with manager:
            _ = -Signal()
    return caught.value


MANAGERS = {
    "lock": lambda client: client.lock("a"),
    "semaphore": lambda client: client.semaphore("a", 1),
    "lease": lambda client: client.acquire("a"),
    "campaign": lambda client: client.election("a").campaign(),
}


@pytest.mark.parametrize("kind", MANAGERS)
def test_the_lock_is_released(client, kind):
    _kept = block(manager := MANAGERS[kind](client)), manager
    assert client.names() == []


@pytest.mark.parametrize("kind", MANAGERS)
def test_the_lock_is_released_under_asyncio(url, kind):
    async def main():
        async with AsyncClient(url, server_timeout=10) as client:
            manager = MANAGERS[kind](client)
            _kept = await async_block(await manager if kind == "lease" else manager)
            assert await client.names() == []

    asyncio.run(main())


def test_a_shared_lock_object_releases_only_that_blocks_lease(client, url, caplog):
    permits = client.semaphore("a", 2)
    with permits as outer:
        _kept = block(permits)
        assert outer.held and permits.available() == 1

    async def main():
        async with AsyncClient(url, server_timeout=10) as client:
            permits = client.semaphore("a", 2)
            async with permits as outer:
                _kept = await async_block(permits)
                assert outer.held and await permits.available() == 1

    asyncio.run(main())
    assert "cannot tell" not in caplog.text


def test_a_loss_does_not_replace_the_signals_exception(client):
    lease = client.acquire("a")
    client.break_lock("a")
    assert block(lease).__notes__[0].startswith("LockLostError")


def test_a_client_is_closed(client):
    block(client)
    with pytest.raises(ClosedError):
        client.acquire("a")


def test_a_fenced_transaction_is_rolled_back(client):
    with contextlib.closing(sqlite3.connect(":memory:")) as db, client.lock("a") as lease:
        sql.create_fence_table(db)
        block(transaction := sql.fenced_transaction(db, lease))
        assert transaction.outcome == "rolled back" and not db.in_transaction


def test_exit_still_works_as_a_method(client):
    lock = client.lock("a")
    assert list(inspect.signature(lock.__exit__).parameters) == ["exc_type", "exc", "traceback"]
    lease = lock.__enter__()
    Lock.__exit__(lock, exc_type=None, exc=None, traceback=None)
    assert not lease.held


@pytest.mark.parametrize("cls", [Client, Lock, Lease, AsyncClient, AsyncLock, AsyncLease])
def test_exit_can_be_inspected_as_a_function(cls):
    is_async = cls.__name__.startswith("Async")
    name = "__aexit__" if is_async else "__exit__"
    for method in (getattr(cls, name), vars(cls)[name], vars(cls)[name].__get__(object())):
        assert inspect.iscoroutinefunction(method) == is_async
        assert inspect.getfullargspec(method).args == ["self", "exc_type", "exc", "traceback"]
    assert pickle.loads(pickle.dumps(getattr(cls, name))) is getattr(cls, name)


@pytest.mark.parametrize("autospec", [None, True])
def test_exit_can_be_patched(client, url, autospec):
    with mock.patch.object(Client, "__exit__", autospec=autospec) as patched, client:
        pass
    patched.assert_called_once()

    async def main():
        async with AsyncClient(url) as client:
            with mock.patch.object(AsyncClient, "__aexit__", autospec=autospec) as patched:
                async with client:
                    pass
            patched.assert_awaited_once()

    asyncio.run(main())
    _kept = block(client)
    with pytest.raises(ClosedError):
        client.acquire("a")


@pytest.mark.parametrize("cls", [AsyncClient, AsyncLock, AsyncLease])
def test_a_mock_of_an_asyncio_class_can_be_entered(cls):
    async def main():
        for manager in (mock.create_autospec(cls, instance=True), mock.MagicMock(spec=cls), mock.AsyncMock(spec=cls)):
            async with manager:
                pass
            manager.__aexit__.assert_awaited_once()

    asyncio.run(main())
