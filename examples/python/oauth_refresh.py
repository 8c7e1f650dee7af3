"""Calls an API from many tasks and processes, and refreshes their shared OAuth token only once when the API rejects it.

    python oauth_refresh.py tokens.db http://localhost:8000 [tasks] [seconds that a task may take]

The database needs a row in `tokens (tenant, access, refresh, expires)` for the tenant `acme`.
"""

import asyncio
import json
import os
import sqlite3
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Coroutine
from typing import Any

import quorlock

running: set[asyncio.Task[Any]] = set()


def shielded[T](work: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
    """Run `work` to its end, even if the caller is cancelled."""
    running.add(task := asyncio.create_task(work))
    task.add_done_callback(running.discard)
    return asyncio.shield(task)


def send(url: str, headers: dict[str, str], form: dict[str, str] | None = None) -> Any:
    body = None if form is None else urllib.parse.urlencode(form).encode()
    with urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=30) as response:
        return json.load(response)


class Api:
    def __init__(self, client: quorlock.AsyncClient, db: sqlite3.Connection, url: str, tenant: str) -> None:
        self.client, self.db, self.url, self.tenant = client, db, url, tenant

    async def token(self, rejected: str | None = None) -> str:
        """Return a token other than the one that the API has rejected. Another caller may have stored it already."""

        async def read() -> str | None:
            [(access, expires)] = self.db.execute("SELECT access, expires FROM tokens WHERE tenant = ?", [self.tenant])
            return None if expires < time.time() or access == rejected else str(access)

        # A refresh uses up the refresh token, so its result must be saved. The outer shield keeps the lock if the caller is
        # cancelled, and the inner one finishes the work if the lease is lost.
        return await shielded(self.client.get_or_run(f"oauth/{self.tenant}", read, lambda _: shielded(self.refresh_and_save()), wait=60))

    async def refresh_and_save(self) -> str:
        [(old,)] = self.db.execute("SELECT refresh FROM tokens WHERE tenant = ?", [self.tenant])
        new = await asyncio.to_thread(send, f"{self.url}/token", {}, {"grant_type": "refresh_token", "refresh_token": old})
        # A fixed margin would make `read` reject every new token whose lifetime is shorter than that.
        expires = time.time() + 0.9 * new["expires_in"]
        # The condition keeps a holder that has stalled from overwriting a newer token.
        self.db.execute(
            "UPDATE tokens SET access = ?, refresh = ?, expires = ? WHERE tenant = ? AND refresh = ?",
            [new["access_token"], new.get("refresh_token", old), expires, self.tenant, old],
        )
        return str(new["access_token"])

    async def get(self, path: str) -> Any:
        token = await self.token()
        try:
            return await asyncio.to_thread(send, self.url + path, {"Authorization": f"Bearer {token}"})
        except urllib.error.HTTPError as error:
            error.close()
            if error.code != 401:
                raise
        return await asyncio.to_thread(send, self.url + path, {"Authorization": f"Bearer {await self.token(rejected=token)}"})


async def main(database: str, url: str, tasks: str = "20", timeout: str = "120") -> None:
    # After a crash, the other processes wait for one TTL.
    async with quorlock.AsyncClient(os.environ.get("REDIS_URLS", "redis://localhost").split(","), ttl=3, server_timeout=1) as client:
        api = Api(client, sqlite3.connect(database, autocommit=True, timeout=60), url, "acme")
        calls = [asyncio.wait_for(api.get("/me"), float(timeout)) for _ in range(int(tasks))]
        results = await asyncio.gather(*calls, return_exceptions=True)
        print(f"{sum(not isinstance(each, BaseException) for each in results)} calls succeeded", flush=True)
        await asyncio.gather(*running, return_exceptions=True)
        api.db.close()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
