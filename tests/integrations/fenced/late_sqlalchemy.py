"""Prints what `get_or_run` returns if its first `read` imports SQLAlchemy, and another holder commits just after that read.

Arguments: an SQLite file with the table `account`, and `blocking` or `asyncio`.
"""

import asyncio
import contextlib
import functools
import sqlite3
import sys

import quorlock

path, half = sys.argv[1:]
kept = []


class Account:
    pass


@functools.cache
def query():
    import sqlalchemy as sa  # noqa: PLC0415
    from sqlalchemy import orm  # noqa: PLC0415

    mappings = orm.registry()
    columns = [sa.Column("id", sa.Integer, primary_key=True), sa.Column("balance", sa.Integer)]
    mappings.map_imperatively(Account, sa.Table("account", mappings.metadata, *columns))
    return orm.Session(sa.create_engine(f"sqlite:///{path}")).query(Account)


def read():
    # The reference keeps the account in the session's identity map.
    kept.append(query().one())
    with contextlib.closing(sqlite3.connect(path, autocommit=True)) as other:
        other.execute("UPDATE account SET balance = 7")
    return kept[-1].balance or None


async def async_read():
    return read()


async def async_make(_):
    return "made twice"


assert "sqlalchemy" not in sys.modules
if half == "blocking":
    print(quorlock.Client("memory://").get_or_run("a", read, lambda _: "made twice"))
else:
    print(asyncio.run(quorlock.AsyncClient("memory://").get_or_run("a", async_read, async_make)))
