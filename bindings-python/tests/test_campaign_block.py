"""`AsyncElection.campaign` works in `async with`, and is still an async method."""

import asyncio
import inspect
from unittest import mock

import anyio
import pytest

from quorlock import AsyncClient, AsyncElection, DeadlockError, LockLostError, current_lease


def test_the_block_is_one_term(url: str) -> None:
    async def main() -> None:
        async with AsyncClient(url, server_timeout=5) as client:
            election = client.election("a")
            async with election.campaign() as term:
                assert term.held and current_lease() is term
                with pytest.raises(DeadlockError):
                    await election.campaign()
                async with anyio.create_task_group() as group:
                    group.start_soon(election.campaign)
                    group.cancel_scope.cancel()
                standby = asyncio.create_task(election.campaign())
            assert await (await standby).release()
            with pytest.raises(LockLostError):
                async with election.campaign():
                    closing = asyncio.create_task(client.close())
                    await asyncio.Future()
            await closing

    asyncio.run(main())


def test_inspect_and_mock_see_an_async_method() -> None:
    async def main() -> None:
        async with AsyncClient("memory://") as client:
            campaign = client.election("a").campaign
            assert inspect.iscoroutinefunction(campaign) and inspect.iscoroutine(call := campaign())
            call.close()
        double = mock.create_autospec(AsyncElection, instance=True)
        assert await double.campaign() is double.campaign.return_value

    asyncio.run(main())
