"""Which lease `current_lease()` returns in blocks and decorated functions."""

import asyncio
import contextvars
import os
from collections.abc import Callable, Generator

import pytest

from quorlock import AsyncClient, Client, current_lease


def test_a_decorated_function_gets_its_lease(client: Client, url: str) -> None:
    @client.run_once("job", keep=60)
    @client.locked("order")
    def pay() -> tuple[str, int]:
        lease = current_lease()
        assert lease.held
        return lease.name, lease.fence

    name, fence = pay()
    assert name == "order" and fence > 0
    with pytest.raises(LookupError, match="decorated"):
        current_lease()

    async def main() -> None:
        async with AsyncClient(url, server_timeout=1) as client:

            @client.locked(lambda name: name)
            async def name_of(name: str) -> str:
                await asyncio.sleep(0)
                return current_lease().name

            names = [str(i) for i in range(5)]
            assert await asyncio.gather(*map(name_of, names)) == names

    asyncio.run(main())


def test_a_with_block_sets_the_current_lease(client: Client, url: str) -> None:
    with client.lock("a") as outer:
        with client.acquire("b") as inner:
            assert current_lease() is inner
        assert current_lease() is outer

    def dependency() -> Generator[None]:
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


def test_a_forked_childs_own_block_hides_its_parents_function(client: Client, fork: Callable[[Callable[[], object]], int]) -> None:
    @client.locked("function")
    def own_function() -> None:
        with client.lock("inner"):
            assert current_lease().name == "function"

    def child() -> None:
        assert current_lease().name == "parent"
        own_function()
        for _ in range(2):
            with client.lock("own"):
                assert current_lease().name == "own"
            assert current_lease().name == "parent"

    @client.locked("parent")
    def parent() -> None:
        with client.lock("inherited"):
            assert os.waitpid(fork(child), 0)[1] == 0
            assert current_lease().name == "parent"

    parent()
