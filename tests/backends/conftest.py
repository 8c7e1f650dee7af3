"""Fixtures for the backends other than Redis. testbed/shared_fixtures.py has `server`, `url`, `connect`, `bed` and `start`."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import psycopg
import pymysql
import pytest
import quorlock
from databases import HOST, PASSWORD
from programs import eventually

from .helpers import KEY


@pytest.fixture
def connect_with_defaults(stack):
    return lambda url, **options: stack.enter_context(quorlock.Client(url, **options))


@pytest.fixture
def client(connect):
    return connect()


@pytest.fixture
def proxy_url(bed, server):
    """The server's URL through the testbed's proxy 0."""
    return server.url.replace(f":{server.port}", ":" + bed.ask("proxy", f"{HOST}:{server.port}").rsplit(":")[-1])


@pytest.fixture
def far_url(bed, proxy_url):
    """The server's URL with a round trip of 40 ms."""
    bed.ask("proxy-set", 0, "delay=20")
    return proxy_url


@pytest.fixture
def enqueue(pool, server):
    """Makes a client wait for the lock `job`. Returns the future of its lease, once the server has it in the queue."""

    def enqueue(client, **options):
        before, waiter = server.waiting(KEY), pool.submit(client.acquire, "job", **options)
        eventually(lambda: server.waiting(KEY) > before)
        return waiter

    return enqueue


@pytest.fixture(scope="session")
def certificates():
    """A folder with two CAs, a certificate for 127.0.0.1, one for another host, and one as MySQL generates it. Each has a NAME.key."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        signed = "-CA ca -CAkey ca.key -addext basicConstraints=critical,CA:FALSE"
        for name, options in {
            "ca": "-subj /CN=ca",
            "other_ca": "-subj /CN=other",
            "local": f"-subj /CN=db {signed} -addext subjectAltName=IP:127.0.0.1",
            "elsewhere": f"-subj /CN=elsewhere {signed}",
            "generated": f"-subj /CN=MySQL_Server_8.4.0_Auto_Generated_Server_Certificate {signed}",
        }.items():
            request = f"openssl req -x509 -newkey rsa:2048 -nodes -out {name} -keyout {name}.key {options}"
            subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
            if os.geteuid() == 0:
                shutil.chown(f"{folder}/{name}.key", "nobody")
        yield Path(folder)


# For PostgreSQL and MySQL.


@pytest.fixture
def drop_schema(server, backend, stack):
    """Drops quorlock's tables before the test, whenever it is called, and after the test."""

    def drop_schema():
        server.sql("DROP SCHEMA IF EXISTS quorlock CASCADE" if backend == "postgresql" else "DROP TABLE IF EXISTS quorlock")

    drop_schema()
    stack.callback(drop_schema)
    return drop_schema


@pytest.fixture
def open_session(server, backend, stack):
    """Opens a session, by default the administrator's, and returns a function that runs a statement in it."""

    def open_session(user="admin"):
        if backend == "postgresql":
            connection = psycopg.connect(server.url_of(user), autocommit=True)
        else:
            connection = pymysql.connect(host=HOST, port=server.port, user=user, password=PASSWORD, database="shop", autocommit=True)
        cursor = stack.enter_context(connection).cursor()

        def run(statement):
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

        return run

    return open_session


@pytest.fixture
def count_sessions(open_session, backend):
    """Counts the sessions of the user `app`. There are none when the test starts."""
    run = open_session()
    table = "pg_stat_activity WHERE usename" if backend == "postgresql" else "information_schema.PROCESSLIST WHERE USER"

    def count_sessions():
        return run(f"SELECT count(*) FROM {table} = 'app'")[0][0]

    eventually(lambda: not count_sessions())
    return count_sessions
