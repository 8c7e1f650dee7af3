"""Locks work whatever the database's default isolation level is, also behind PgBouncer, and conflicts are retried."""

import contextlib
import select
import shutil
import socket
import threading

import psycopg
import pytest
import quorlock
from databases import PASSWORD, free_port, unprivileged
from programs import eventually
from store_support import KEY, on
from stores import PROGRAMS
from test_stores import test_of_those_who_try_at_once_one_gets_in as only_one_gets_in

pytestmark = on("postgresql")


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def connect(stack, pool):
    return lambda url: stack.enter_context(quorlock.Client(url, wait=40))


@pytest.fixture
def set_default(store, stack):
    stack.callback(store.sql, "ALTER ROLE app RESET default_transaction_isolation")
    return lambda level: store.sql(f"ALTER ROLE app SET default_transaction_isolation = '{level}'")


@pytest.fixture
def pgbouncer(store, url, start):
    def pgbouncer(mode, size):
        port, folder = free_port(), store.folder
        (folder / "ini").write_text(
            f"[databases]\n* = host=127.0.0.1 port={store.port} user=app password={PASSWORD}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
            f"listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = {mode}\ndefault_pool_size = {size}\n"
        )
        start(*unprivileged(), shutil.copy(PROGRAMS / "sbin/pgbouncer", folder), folder / "ini").says("process up")
        return url.replace(f":{store.port}/", f":{port}/")

    return pgbouncer


@pytest.mark.parametrize("level", ["serializable", "repeatable read"])
@pytest.mark.parametrize(("mode", "size"), [("session", 20), ("transaction", 2)])
def test_a_stricter_default_behind_pgbouncer(store, connect, pool, pgbouncer, set_default, level, mode, size):
    set_default(level)
    store.sql("DROP SCHEMA IF EXISTS quorlock CASCADE")
    pooled = pgbouncer(mode, size)
    only_one_gets_in(lambda: connect(pooled), pool)
    client = connect(pooled)
    assert all(pool.map(lambda number: client.acquire(f"job-{number % 50}").release(), range(200)))
    assert client.run_once("job", keep=60).run(lambda lease: lease.extend(90)) > 0
    with psycopg.connect(pooled) as application:
        settings = "SELECT current_setting('transaction_isolation'), current_setting('idle_in_transaction_session_timeout')"
        assert application.execute(settings).fetchone() == (level, "0")


def test_the_default_changes_behind_pgbouncer(connect, pgbouncer):
    pooled = pgbouncer("transaction", 1)
    lease = connect(pooled).acquire("job")
    with psycopg.connect(pooled, autocommit=True) as application:
        application.execute("SET default_transaction_isolation = serializable")
    assert lease.release()


class StallingProxy:
    """Counts connections. Once `stalls` is set, it forwards nothing from the next COMMIT on, and keeps the server's connection open."""

    def __init__(self, store):
        self.port, self.listener = store.port, socket.create_server(("127.0.0.1", 0))
        self.url = store.url.replace(f":{store.port}/", f":{self.listener.getsockname()[1]}/")
        self.connections, self.stalls, self.closed = 0, False, threading.Event()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while client := self.listener.accept()[0]:
                self.connections += 1
                threading.Thread(target=self.forward, args=[client], daemon=True).start()

    def forward(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.port)) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                if source is client and self.stalls and b"COMMIT" in data:
                    server.sendall(data[: data.index(b"COMMIT")])
                    self.closed.wait()
                    return
                (server if source is client else client).sendall(data)

    def close(self):
        self.closed.set()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


@pytest.fixture
def proxy(store, stack):
    return stack.enter_context(contextlib.closing(StallingProxy(store)))


def test_a_stricter_default_needs_one_login(connect, proxy, set_default):
    set_default("serializable")
    assert connect(proxy.url).acquire("job").release()
    assert proxy.connections == 1


def test_a_commit_that_never_arrives_grants_nothing_and_blocks_nobody(store, url, connect, proxy, set_default):
    set_default("serializable")
    client = connect(proxy.url)
    client.acquire("job").release()
    eventually(lambda: store.sql("SELECT 1 FROM quorlock.kept"))
    proxy.stalls = True
    with pytest.raises(quorlock.UnavailableError):
        client.try_acquire("job")
    assert connect(url).acquire("job", wait=20).release()


@pytest.mark.parametrize("level", ["read committed", "serializable"])
@pytest.mark.parametrize("conflict", ["serialization_failure", "deadlock_detected", "lock_not_available"])
@pytest.mark.parametrize("fails_on", ["statement", "commit"])
def test_a_conflict_is_retried(store, url, connect, stack, set_default, level, conflict, fails_on):
    set_default(level)
    client = connect(url)
    client.acquire("job").release()
    body = f"BEGIN IF nextval('public.runs') % 3 > 0 THEN RAISE {conflict}; END IF; RETURN NULL; END"
    store.sql(f"CREATE SEQUENCE runs; CREATE FUNCTION conflicts() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ {body} $$")
    stack.callback(store.sql, "DROP FUNCTION conflicts CASCADE; DROP SEQUENCE runs")
    when = "INITIALLY DEFERRED" if fails_on == "commit" else ""
    writes = "INSERT OR UPDATE OR DELETE ON quorlock.places"
    store.sql(f"CREATE CONSTRAINT TRIGGER conflicts AFTER {writes} {when} FOR EACH ROW EXECUTE FUNCTION conflicts()")
    lease = client.try_acquire("job", renew=False)
    assert store.left(KEY) and lease.extend() and lease.release() and not store.left(KEY)
    assert store.sql("SELECT last_value FROM runs") == "9"
