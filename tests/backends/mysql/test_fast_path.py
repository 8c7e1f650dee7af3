"""The shortcuts on MySQL: the single-statement acquire, the first batch, and the handoff lock."""

import contextlib
import os
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pymysql
import pytest
import quorlock
from databases import HOST, PASSWORD
from programs import eventually
from store_support import KEY, does_everything, on
from stores import MySQL

pytestmark = on("mysql")

Connect = Callable[..., quorlock.Client]
Run = Callable[[str], Any]
NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"
QUEUE_LOCK = "SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224)"
COM_QUERY = 3


class Proxy:
    """Records the queries of its clients. `quirk` makes it behave like a proxy that speaks the protocol."""

    def __init__(self, store: MySQL, quirk: str) -> None:
        self.listener, self.server_port, self.quirk = socket.create_server((HOST, 0)), store.port, quirk
        self.url = store.url.replace(f":{store.port}", f":{self.listener.getsockname()[1]}") + "?sslmode=disable"
        self.queries: list[str] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, server = self.listener.accept()[0], socket.create_connection((HOST, self.server_port))
                for arguments in (client, server, self.request), (server, client, self.reply):
                    threading.Thread(target=self.forward, args=arguments, daemon=True).start()

    def forward(self, source: socket.socket, target: socket.socket, edit: Callable[[int, bytearray], None]) -> None:
        with source, source.makefile("rb") as stream, contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while len(header := stream.read(4)) == 4:
                packet = bytearray(stream.read(int.from_bytes(header[:3], "little")))
                edit(header[3], packet)
                target.sendall(header + packet)
            target.shutdown(socket.SHUT_RDWR)

    def request(self, sequence: int, packet: bytearray) -> None:
        if sequence == 0 and packet[0] == COM_QUERY:
            self.queries.append(packet[1:].decode())
            if self.quirk == "refuses settings":
                packet[:] = packet.replace(b"sql_mode", b"no_such_")
            if self.quirk == "refuses information_schema":
                packet[:] = packet.replace(b"information_schema", b"no_such_schema_xxx")
            if self.quirk == "hides sessions":
                packet[:] = packet.replace(b"PROCESSLIST", b"NO_SUCH_ONE")

    def reply(self, sequence: int, packet: bytearray) -> None:
        if sequence == 0:
            session_id = packet.index(0) + 1
            if self.quirk == "own session IDs":
                packet[session_id + 3] = 0x7F
            if self.quirk == "no batches":
                packet[session_id + 18] &= ~1

    def during(self, work: Callable[[], object]) -> list[str]:
        """Return the queries of `work`, without the occasional sweep."""
        before = len(self.queries)
        assert work()
        return [query for query in self.queries[before:] if "LIMIT 256" not in query]

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


@pytest.fixture
def url(store: MySQL) -> str:
    with quorlock.Client(store.url, server_timeout=10) as client:
        client.acquire("job").release()
    return str(store.url)


@pytest.fixture
def quirk() -> str:
    return ""


@pytest.fixture
def proxy(store: MySQL, url: str, quirk: str) -> Iterator[Proxy]:
    with contextlib.closing(Proxy(store, quirk)) as proxy:
        yield proxy


@pytest.fixture
def run(store: MySQL, url: str) -> Iterator[Run]:
    """Run a statement in one session of the administrator, and return its first value."""
    with pymysql.connect(host=HOST, port=store.port, user="admin", password=PASSWORD, database="shop", autocommit=True) as connection:

        def run(statement: str) -> Any:
            with connection.cursor() as cursor:
                cursor.execute(statement)
                return (cursor.fetchone() or [None])[0]

        yield run


def test_a_pair_is_two_queries_and_a_busy_attempt_is_one(proxy: Proxy, connect: Connect) -> None:
    client = connect(proxy.url)
    connect().acquire("held")
    client.acquire("job").release()

    def fewest(work: Callable[[int], object]) -> int:
        return min(len(proxy.during(lambda n=n: work(n))) for n in range(5))  # type: ignore[misc]

    assert fewest(lambda _: client.acquire("job").release()) == 2
    assert fewest(lambda n: client.acquire(f"new{n}").release()) == 2
    assert fewest(lambda _: client.try_acquire("held") is None) == 1


def test_a_new_client_needs_one_more_query_and_is_registered(proxy: Proxy, connect: Connect) -> None:
    assert min(len(proxy.during(lambda: connect(proxy.url).acquire("job").release())) for _ in range(8)) == 3
    with connect().lock("job", label="'; DROP TABLE quorlock; --"):
        eventually(lambda: connect().inspect("job").holder.pid == os.getpid())
        assert connect().inspect("job").holder.label == "'; DROP TABLE quorlock; --"


def test_the_reported_fence_is_the_stored_one(store: MySQL, connect: Connect, run: Run) -> None:
    client = connect()
    for stored in None, 5, 2**52:
        run(f"UPDATE quorlock SET fence = {stored} WHERE name = '{KEY}'" if stored else f"DELETE {store.row(KEY)}")
        before = run(f"SELECT {NOW}")
        with client.lock("job") as lease:
            assert lease.fence == run(f"SELECT fence {store.row(KEY)}") > max(before, stored or 0)


@pytest.mark.parametrize("first_id", [2, 2**40])
def test_an_auto_increment_id_is_no_reply(store: MySQL, connect: Connect, run: Run, first_id: int) -> None:
    """If an administrator adds such a column, the server reports its value as the insert ID."""
    run(f"ALTER TABLE quorlock ADD id BIGINT INVISIBLE AUTO_INCREMENT UNIQUE, AUTO_INCREMENT = {first_id}")
    try:
        for name in "job", f"new{first_id}":
            lease = connect().try_acquire(name)
            assert lease is not None and lease.fence == run(f"SELECT fence {store.row(f'lock:{{{name}}}')}")
            assert connect().try_acquire(name) is None
            lease.release()
    finally:
        run("ALTER TABLE quorlock DROP id")


def test_a_failed_attempt_changes_nothing(store: MySQL, connect: Connect, run: Run) -> None:
    row, client = f"SELECT CONCAT_WS(' ', token, fence, ends, bell, value) {store.row(KEY)}", connect()
    with connect().lock("job", label="first", ttl=600):
        before = run(row)
        assert client.try_acquire("job", label="second") is None and run(row) == before


def test_a_waiter_of_an_earlier_version_keeps_its_turn(store: MySQL, connect: Connect, run: Run) -> None:
    """Such a waiter has the queue lock but no handoff lock, and acquires by comparing the fence."""
    client = connect(claim_window=30, ttl=120)
    with client.lock("job") as lease:
        assert run(f"SELECT GET_LOCK({QUEUE_LOCK}, 0) {store.row(KEY)}") == 1
        assert client.inspect("job").waiters == 1
    assert client.try_acquire("job") is None
    grant = f"token = REPEAT('0', 73), fence = fence + 1, ends = {NOW} + 600000000"
    run(f"UPDATE quorlock SET {grant} WHERE name = '{KEY}' AND fence = {lease.fence} AND token = ''")
    run("DO RELEASE_ALL_LOCKS()")
    assert client.try_acquire("job") is None
    run(f"UPDATE quorlock SET token = '', ends = {NOW} WHERE name = '{KEY}'")
    assert client.try_acquire("job").fence > lease.fence + 1


@pytest.mark.parametrize("quirk", ["own session IDs", "no batches", "refuses settings", "refuses information_schema"])
def test_locks_behind_a_proxy(proxy: Proxy, connect: Connect, queue: Any, run: Run, quirk: str) -> None:
    run("SET GLOBAL autocommit = 0")
    try:
        client = connect(proxy.url)
        with client.lock("other"):
            assert run("SELECT COUNT(*) FROM quorlock WHERE token <> ''") == 1, "the grant is committed"
        does_everything(client, queue)
    finally:
        run("SET GLOBAL autocommit = 1")
    if quirk in ("own session IDs", "no batches"):
        assert not [query for query in proxy.queries if ";" in query]
    assert any("LAST_INSERT_ID" in query for query in proxy.queries) == (quirk != "own session IDs")


@pytest.mark.parametrize(("quirk", "listed"), [("refuses information_schema", 2), ("hides sessions", 1)])
def test_an_unreadable_process_list_fails_no_call(proxy: Proxy, connect: Connect, queue: Any, listed: int) -> None:
    client = connect(proxy.url)
    lease = client.acquire("job")
    waiters = [queue(connect()) for _ in range(2)]
    lease.confirm()
    assert client.inspect("job").waiters == listed and client.election("job").leader().fence == lease.fence
    for waiter in waiters:
        lease.release()
        lease = waiter.result(20)


def test_a_new_client_can_inspect_a_locked_table(connect: Connect, run: Run) -> None:
    with connect().lock("job", label="dump", ttl=600):
        run("LOCK TABLES quorlock READ")
        try:
            assert connect().inspect("job").holder.label == "dump"
        finally:
            run("UNLOCK TABLES")


def test_the_first_waiter_blocks_on_the_handoff_lock(store: MySQL, proxy: Proxy, connect: Connect, queue: Any, run: Run) -> None:
    """The test's session plays a holder that is frozen with its handoff lock."""
    lease = connect().acquire("job")
    assert run(f"SELECT GET_LOCK(SHA2(token, 224), 0) {store.row(KEY)}") == 1
    waiter = queue(connect(proxy.url))
    eventually(lambda: sum("IF(GET_LOCK(" in query for query in proxy.queries) > 1)
    assert not waiter.done() and lease.release()
    assert waiter.result(20).fence > lease.fence


def test_a_new_holder_is_no_waiter_and_gives_up_its_session_locks(store: MySQL, connect: Connect, queue: Any, run: Run) -> None:
    client, lease = connect(), connect().acquire("job")
    waiter = queue(client)
    lease.release()
    with waiter.result(20):
        assert client.inspect("job").waiters == 0
        eventually(lambda: run(f"SELECT IS_FREE_LOCK(SHA2(token, 224)) AND IS_FREE_LOCK({QUEUE_LOCK}) {store.row(KEY)}"))


@pytest.mark.parametrize("quirk", ["", "own session IDs"])
def test_handoffs_keep_mutual_exclusion(proxy: Proxy, connect: Connect, pool: ThreadPoolExecutor) -> None:
    events: list[int] = []

    def work(client: quorlock.Client) -> None:
        for _ in range(10):
            with client.lock("job") as lease:
                events.append(lease.fence)
                lease.extend()
                events.append(lease.fence)

    list(pool.map(work, [connect(proxy.url) for _ in range(4)]))
    assert events == sorted(events) and len(set(events)) == 40
