"""`replace` stores what its caller means, or refuses it."""
# mypy: allow-untyped-defs, allow-untyped-calls

import asyncio
from array import array
from ctypes import c_ubyte

import pytest

from quorlock import AsyncClient, InvalidArgumentError


@pytest.mark.parametrize(
    "items",
    [bytearray(b"ab"), memoryview(b"-ab")[1:], memoryview(b"a-b")[::2], array("B", b"ab"), array("h", b"ab"), (c_ubyte * 2)(*b"ab")],
)
def test_a_byte_buffer_is_stored_as_bytes(bed, client, items):
    assert client.atomic().replace("k", "string", items) == 2
    assert bed.cmd(0, "GET", "k") == "ab"


@pytest.mark.parametrize("kind", ["string", "list", "set", "hash", "sorted_set"])
def test_a_future_is_refused_but_an_awaitable_cursor_is_read(bed, url, client, kind):
    class Cursor:
        def __await__(self):
            raise AssertionError("it is only iterated")

        async def __aiter__(self):
            yield ("a", 1) if kind in ("hash", "sorted_set") else "a"

    async def main():
        async with AsyncClient(url) as async_client:
            assert await async_client.atomic().replace("k", kind, Cursor()) == 1
            await (task := asyncio.create_task(asyncio.sleep(0)))
            for atomic in (async_client.atomic(), client.atomic()):
                with pytest.raises(InvalidArgumentError, match="items = Task: must not be a future"):
                    await atomic.replace("k", kind, task)  # type: ignore[arg-type]

    asyncio.run(main())
    assert bed.cmd(0, "EXISTS", "k") == 1
