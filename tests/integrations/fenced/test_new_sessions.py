"""The manual's first recipes for SQLAlchemy and FastAPI serve more waiters than their pool has connections."""

import ast
import asyncio
import contextlib
import json
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
import quorlock
import sqlalchemy
from databases import free_port
from manual.pages import commands, page_of, write_page
from manual.web import fetch
from programs import eventually
from quorlock.sql import fenced_transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from .bank import balance, engine_url
from .matrix import on_databases
from .recipes import recipes
from .test_orms import Account

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("default_isolation")]
WAITERS = 20
"""SQLAlchemy's default pool has at most 15 connections."""


@contextlib.contextmanager
def held_until_all_wait(client):
    with client.lock("accounts/1"):
        yield
        eventually(lambda: client.inspect("accounts/1").waiters == WAITERS)


def run_recipe(anchor, **names):
    code = compile(recipes(anchor)[0], anchor, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    return eval(code, {"Account": Account, "fenced_transaction": fenced_transaction, "amount": 1, **names})


@on_databases("postgresql", "mysql-9")
def test_threads_wait_without_a_connection(engine, other, client):
    def request():
        with sessions() as earlier:
            run_recipe("sqlalchemy", client=client, sessions=sessions, request_session=earlier, loaded=earlier.get(Account, 1))

    sessions = orm.sessionmaker(engine)
    with ThreadPoolExecutor(WAITERS) as pool, held_until_all_wait(client):
        requests = [pool.submit(request) for _ in range(WAITERS)]
    assert ([each.exception() for each in requests], balance(other)) == ([None] * WAITERS, WAITERS)


@on_databases("postgresql", "mysql-9")
def test_tasks_wait_without_a_connection(database_url, other, client, url, pool):
    async def request(locks, sessions):
        async with sessions() as earlier:
            loaded = await earlier.scalar(sqlalchemy.select(Account))
            await run_recipe("sqlalchemy-with-asyncio", client=locks, sessions=sessions, request_session=earlier, loaded=loaded)

    async def main():
        engine = create_async_engine(engine_url(database_url, True))
        async with quorlock.AsyncClient(url) as locks:
            await asyncio.gather(*(request(locks, async_sessionmaker(engine)) for _ in range(WAITERS)))
        await engine.dispose()

    with held_until_all_wait(client):
        requests = pool.submit(asyncio.run, main())
    requests.result()
    assert balance(other) == WAITERS


@on_databases("postgresql", "mysql-9")
def test_fastapis_requests_wait_without_a_connection(database_url, other, client, start, tmp_path):
    text = write_page(page_of("api.py"), tmp_path, port := free_port(), [("wait=5", "wait=60")])
    server = start(*commands(text.partition("## Fenced transactions")[2])[0], DATABASE_URL=engine_url(database_url, True))
    eventually(lambda: socket.create_connection(("127.0.0.1", port)), server.__repr__).close()
    assert fetch(port, "/accounts/2/deposit?amount=1", b"") == 404, server
    with ThreadPoolExecutor(WAITERS) as pool, held_until_all_wait(client):
        replies = [pool.submit(fetch, port, "/accounts/1/deposit?amount=1", b"") for _ in range(WAITERS)]
    assert sorted(json.loads(each.result())["balance"] for each in replies) == [*range(1, WAITERS + 1)], server
    assert balance(other) == WAITERS
