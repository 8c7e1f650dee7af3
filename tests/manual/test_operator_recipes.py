"""Runs the manual's recipes for backups, restores and readiness probes as they are printed."""

import os
import re
import sys
from pathlib import Path

import pytest
from bed import ROOT
from databases import HOST, PASSWORD, USER, program
from programs import eventually
from shared_fixtures import on_backends
from stores import PROGRAMS

from .pages import block

pytestmark = pytest.mark.slow

ORDERS = list(range(100))
READY = 'while input() == "probe": print("ready:", ready())'
# The instance stays in its probe, between the acquire and the release.
HANGS = """
import types
real = client
client = types.SimpleNamespace(acquire=lambda *args, **options: (real.acquire(*args, **options), print("acquired"), input()))
while True: ready()
"""


@pytest.fixture
def shop(start_server, backend):
    """A server of its own, with orders."""
    server = start_server()
    server.sql(f"INSERT INTO orders VALUES {', '.join(f'({number})' for number in ORDERS)}")
    if backend == "postgresql":
        # These appear in a dump's list of contents, and only the grants belong to the schema.
        server.sql("CREATE USER quorlock; CREATE TABLE quorlock_fences AS SELECT 1 AS fence; ALTER TABLE orders OWNER TO quorlock")
    return server


@pytest.fixture
def shell(start, shop, backend, tmp_path):
    """Runs lines of shell, in which the database's own programs log in as its administrator."""
    (tmp_path / ".my.cnf").write_text(f"[client]\nhost={HOST}\nport={shop.port}\nuser={USER}\npassword={PASSWORD}\n")
    login = {"PGHOST": HOST, "PGPORT": str(shop.port), "PGUSER": USER, "PGPASSWORD": PASSWORD, "HOME": str(tmp_path)}
    folders = {"postgresql": Path(program("pg_dump")).parent, "mysql": PROGRAMS / "bin", "mysql-9": ROOT / "target/mysql-9/bin"}
    path = f"{folders[backend]}{os.pathsep}{os.environ['PATH']}"
    return lambda lines: start("bash", "-euo", "pipefail", "-c", lines, PATH=path, **login).exits()


@on_backends("postgresql", "mysql", "mysql-9")
def test_a_backup_without_quorlock_restores_the_data_and_keeps_the_locks(shop, shell, connect, backend):
    client = connect(shop.url, ttl=600)
    released = client.acquire("released")
    dump, restore = block("sh", "pg_dump --" if backend == "postgresql" else "mysqldump --").splitlines()
    shell(dump.replace(" --set-gtid-purged=OFF", "") if backend == "mysql" else dump)
    released.release()
    held = client.acquire("held")
    shop.sql("DELETE FROM orders")
    shell(restore)
    assert shop.numbers("SELECT id FROM orders ORDER BY id") == ORDERS
    assert client.inspect("released").holder is None and held.release()


@on_backends("postgresql")
@pytest.mark.parametrize("target", ["the same database", "a new database", "a new database with clients"])
def test_a_whole_dump_is_restored_without_quorlock(shop, shell, connect, target):
    with connect(shop.url, ttl=600) as client, client.lock("released"):
        shop.sql("GRANT USAGE ON SCHEMA quorlock TO quorlock; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO quorlock")
        shell("pg_dump --format=custom --file=shop.dump shop")
    shop.sql("DELETE FROM orders; DELETE FROM quorlock_fences")
    if target != "the same database":
        shell("dropdb --force shop; createdb --owner=app shop")
    client = connect(shop.url, ttl=600)
    held = None if target == "a new database" else client.acquire("held")
    shell(block("sh", "--use-list"))
    assert shop.numbers("SELECT id FROM orders ORDER BY id") == ORDERS and shop.numbers("SELECT fence FROM quorlock_fences") == [1]
    assert client.acquire("released", wait=10).release() and (held is None or held.release())


def instance(start, url, rest):
    recipe = re.sub(r"Client\(.*\)", f"Client({url!r})", block("python", "def ready"))
    return start(sys.executable, "-c", recipe.replace("print(ready())", rest))


def probe(program):
    count = program.out.count("ready:")
    program.type("probe\n")
    return eventually(lambda: re.findall(r"ready: (\w+)\n", program.out)[count:], program.__repr__) == ["True"]


@on_backends("redis", "postgresql", "mysql", "etcd", "zookeeper")
def test_an_instance_that_hangs_or_crashes_in_its_probe_leaves_the_others_ready(start, url):
    healthy, other = instance(start, url, READY), instance(start, url, HANGS)
    eventually(lambda: probe(healthy))
    other.expect("acquired")
    assert probe(healthy), healthy
    other.kill()
    assert probe(healthy), healthy


def test_a_failed_probe_logs_its_cause(start, bed, url):
    bed.cmd(0, "CONFIG", "SET", "maxmemory", 1)
    full = instance(start, url, READY)
    assert not probe(full)
    full.expect("not ready: .*OOM")
