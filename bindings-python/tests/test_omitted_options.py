"""An option that is None counts as not given, so a program can pass its own optional settings on."""

import asyncio
import inspect
from typing import Any

import pytest
import redis

from quorlock import AsyncClient, Client, LockBusyError


def nones(function: Any) -> dict[str, Any]:
    options = [each.name for each in inspect.signature(function).parameters.values() if each.default is not each.empty]
    return {name: None for name in options if name not in ("overlap", "busy", "n")}


def test_a_client_has_its_defaults(url: str, keys: Any) -> None:
    with Client(url, **nones(Client)) as client, client.lock("a") as lease:
        assert 15 < lease.remaining <= 30 and keys() == ["lock:{a}"]


def test_a_lock_has_the_settings_of_its_client(url: str) -> None:
    with Client(url, ttl=600) as client:
        leases = [
            client.acquire("a", **nones(client.acquire)),
            client.lock_all(["b", "c"], **nones(client.lock_all)).acquire(),
            client.semaphore("d", 1, **nones(client.semaphore)).acquire(),
            client.election("e", **nones(client.election)).campaign(),
        ]
        with pytest.raises(LockBusyError):
            client.acquire("a", wait=0, reentrant=None)
        assert all(lease.remaining > 300 and lease.release() for lease in leases)
        assert client.run_once("f", keep=1, **nones(client.run_once)).run(lambda lease: lease.remaining) > 300

    async def main() -> None:
        async with AsyncClient(url, ttl=600) as client, client.lock("a", **nones(client.lock)) as lease:
            assert lease.remaining > 300

    asyncio.run(main())


def test_from_redis_refuses_an_unknown_option_that_is_none(url: str) -> None:
    with redis.Redis.from_url(url) as source, pytest.raises(TypeError, match="tttl"):
        Client.from_redis(source, tttl=None)


def test_names_without_a_prefix_returns_all_names(client: Client, url: str) -> None:
    async def main() -> list[str]:
        async with AsyncClient(url) as client:
            return await client.names(prefix=None)

    with client.lock("a"):
        assert client.names(prefix=None) == asyncio.run(main()) == ["a"]
