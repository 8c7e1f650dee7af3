"""A cancelled acquire releases its grant without another turn of the event loop, which may be blocked or stopped."""

import asyncio
from collections.abc import Callable

import pytest
from bed import until
from quorlock import AsyncClient


def test_a_grant_that_the_loop_has_not_seen_is_released(url: str, keys: Callable[[], list[str]]) -> None:
    async def main() -> None:
        async with AsyncClient(url) as client:
            acquire = client.lock("a", ttl=30).acquire()
            acquire.send(None)
            until(lambda: client.stats().acquired == 1)
            with pytest.raises(asyncio.CancelledError):
                acquire.throw(asyncio.CancelledError())
            until(lambda: keys() == [])

    asyncio.run(main())
