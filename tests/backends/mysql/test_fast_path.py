"""The single-statement acquire, the first batch and the wake-up of a handoff: what they save, and that they change no outcome."""

import contextlib
import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from io import BufferedReader
from typing import Any

import pymysql
import pytest
import quorlock
from databases import HOST, PASSWORD
from programs import eventually
from protocol_proxy import Link, ProtocolProxy
from shared_fixtures import on_backends
from stores import MySQL

from ..helpers import KEY, assert_basic_operations_work

pytestmark = [on_backends("mysql"), pytest.mark.slow]

Connect = Callable[..., quorlock.Client]
Run = Callable[[str], Any]
NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"
QUEUE_LOCK = "SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224)"
COM_QUERY = 3


class RecordingProxy(ProtocolProxy):
    """Records the queries of its clients. `quirk` makes it behave like a proxy that speaks the protocol."""

    def __init__(self, server: MySQL, quirk: str) -> None:
        self.quirk = quirk
        self.queries: list[str] = []
        super().__init__(server)
        self.url += "?sslmode=disable"

    def read_message(self, stream: BufferedReader) -> bytes:
        header = stream.read(4)
        return header + stream.read(int.from_bytes(header[:3], "little")) if len(header) == 4 else b""

    def on_request(self, link: Link, message: bytes) -> None:
        self.edit_request(message[3], packet := bytearray(message[4:]))
        link.server.sendall(message[:4] + packet)

    def on_reply(self, link: Link, message: bytes) -> None:
        self.edit_reply(message[3], packet := bytearray(message[4:]))
        link.client.sendall(message[:4] + packet)

    def edit_request(self, sequence: int, packet: bytearray) -> None:
        if sequence == 0 and packet[0] == COM_QUERY:
            self.queries.append(packet[1:].decode())
            if self.quirk == "refuses settings":
                packet[:] = packet.replace(b"sql_mode", b"no_such_")
            if self.quirk == "refuses information_schema":
                packet[:] = packet.replace(b"information_schema", b"no_such_schema_xxx")
            if self.quirk == "hides sessions":
                packet[:] = packet.replace(b"PROCESSLIST", b"NO_SUCH_ONE")

    def edit_reply(self, sequence: int, packet: bytearray) -> None:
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


@pytest.fixture
def url(server: MySQL) -> str:
    """The URL of a database in which the table exists."""
    with quorlock.Client(server.url, server_timeout=10) as client:
        client.acquire("job").release()
    return str(server.url)


@pytest.fixture
def quirk() -> str:
    return ""


@pytest.fixture
def proxy(server: MySQL, url: str, quirk: str) -> Iterator[RecordingProxy]:
    with contextlib.closing(RecordingProxy(server, quirk)) as proxy:
        yield proxy


@pytest.fixture
def run(server: MySQL, url: str) -> Iterator[Run]:
    """Run a statement in one session of the administrator, and return its first value."""
    with pymysql.connect(host=HOST, port=server.port, user="admin", password=PASSWORD, database="shop", autocommit=True) as connection:

        def run(statement: str) -> Any:
            with connection.cursor() as cursor:
                cursor.execute(statement)
                return (cursor.fetchone() or [None])[0]

        yield run


def test_acquire_and_release_are_two_queries_and_a_busy_attempt_is_one(proxy: RecordingProxy, connect: Connect) -> None:
    client = connect(proxy.url)
    connect().acquire("held")
    client.acquire("job").release()

    def fewest(work: Callable[[int], object]) -> int:
        return min(len(proxy.during(lambda n=n: work(n))) for n in range(5))  # type: ignore[misc]

    assert fewest(lambda _: client.acquire("job").release()) == 2
    assert fewest(lambda n: client.acquire(f"new{n}").release()) == 2
    assert fewest(lambda _: client.try_acquire("held") is None) == 1


def test_a_new_client_needs_one_more_query_and_is_registered(proxy: RecordingProxy, connect: Connect) -> None:
    assert min(len(proxy.during(lambda: connect(proxy.url).acquire("job").release())) for _ in range(8)) == 3
    with connect().lock("job", label="'; DROP TABLE quorlock; --"):
        eventually(lambda: connect().inspect("job").holder.pid == os.getpid())
        assert connect().inspect("job").holder.label == "'; DROP TABLE quorlock; --"


def test_the_reported_fence_is_the_stored_one(server: MySQL, connect: Connect, run: Run) -> None:
    client = connect()
    for stored in None, 5, 2**52:
        run(f"UPDATE quorlock SET fence = {stored} WHERE name = '{KEY}'" if stored else f"DELETE {server.row(KEY)}")
        before = run(f"SELECT {NOW}")
        with client.lock("job") as lease:
            assert lease.fence == run(f"SELECT fence {server.row(KEY)}") > max(before, stored or 0)


@pytest.mark.parametrize("first_id", [2, 2**40])
def test_an_auto_increment_id_is_not_mistaken_for_a_fence(server: MySQL, connect: Connect, run: Run, first_id: int) -> None:
    """If an administrator adds such a column, the server reports its value as the insert ID."""
    run(f"ALTER TABLE quorlock ADD id BIGINT INVISIBLE AUTO_INCREMENT UNIQUE, AUTO_INCREMENT = {first_id}")
    try:
        for name in "job", f"new{first_id}":
            lease = connect().try_acquire(name)
            assert lease is not None and lease.fence == run(f"SELECT fence {server.row(f'lock:{{{name}}}')}")
            assert connect().try_acquire(name) is None
            lease.release()
    finally:
        run("ALTER TABLE quorlock DROP id")


def test_a_failed_attempt_changes_nothing(server: MySQL, connect: Connect, run: Run) -> None:
    row, client = f"SELECT CONCAT_WS(' ', token, fence, ends, bell, value) {server.row(KEY)}", connect()
    with connect().lock("job", label="first", ttl=600):
        before = run(row)
        assert client.try_acquire("job", label="second") is None and run(row) == before


def test_a_waiter_of_an_earlier_version_keeps_its_turn(server: MySQL, connect: Connect, run: Run) -> None:
    """Such a waiter has the queue lock but no token lock, and acquires by comparing the fence."""
    client = connect(claim_window=30, ttl=120)
    with client.lock("job") as lease:
        assert run(f"SELECT GET_LOCK({QUEUE_LOCK}, 0) {server.row(KEY)}") == 1
        assert client.inspect("job").waiters == 1
    assert client.try_acquire("job") is None
    grant = f"token = REPEAT('0', 73), fence = fence + 1, ends = {NOW} + 600000000"
    run(f"UPDATE quorlock SET {grant} WHERE name = '{KEY}' AND fence = {lease.fence} AND token = ''")
    run("DO RELEASE_ALL_LOCKS()")
    assert client.try_acquire("job") is None
    run(f"UPDATE quorlock SET token = '', ends = {NOW} WHERE name = '{KEY}'")
    assert client.try_acquire("job").fence > lease.fence + 1


@pytest.mark.parametrize("quirk", ["own session IDs", "no batches", "refuses settings", "refuses information_schema"])
def test_locks_work_behind_a_protocol_aware_proxy(proxy: RecordingProxy, connect: Connect, enqueue: Any, run: Run, quirk: str) -> None:
    run("SET GLOBAL autocommit = 0")
    try:
        client = connect(proxy.url)
        with client.lock("other"):
            assert run("SELECT COUNT(*) FROM quorlock WHERE token <> ''") == 1, "the grant is committed"
        assert_basic_operations_work(client, enqueue)
    finally:
        run("SET GLOBAL autocommit = 1")
    if quirk in ("own session IDs", "no batches"):
        assert not [query for query in proxy.queries if ";" in query]
    assert any("LAST_INSERT_ID" in query for query in proxy.queries) == (quirk != "own session IDs")


@pytest.mark.parametrize(("quirk", "listed"), [("refuses information_schema", 2), ("hides sessions", 1)])
def test_an_unreadable_process_list_fails_no_call(proxy: RecordingProxy, connect: Connect, enqueue: Any, listed: int) -> None:
    client = connect(proxy.url)
    lease = client.acquire("job")
    waiters = [enqueue(connect()) for _ in range(2)]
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


@pytest.mark.parametrize("has_queue_lock", [False, True])
def test_a_holder_of_any_version_is_no_waiter_and_is_followed(server: MySQL, connect: Connect, enqueue: Any, run: Run, has_queue_lock: bool) -> None:
    """The test's session plays a holder just after its grant. Earlier versions keep only the token lock then."""
    client = connect()
    lease = client.acquire("job")
    assert run(f"SELECT GET_LOCK(SHA2(token, 224), 0) {server.row(KEY)}") == 1
    assert not has_queue_lock or run(f"SELECT GET_LOCK({QUEUE_LOCK}, 0) {server.row(KEY)}") == 1
    assert client.inspect("job").waiters == 0
    waiter = enqueue(connect())
    assert client.inspect("job").waiters == 1
    assert not waiter.done() and lease.release()
    run(f"SELECT RELEASE_LOCK({QUEUE_LOCK}) {server.row(KEY)}")
    assert waiter.result(20).fence > lease.fence


class ReleaseGate(RecordingProxy):
    """Holds back the update of a release until `is_open` is set."""

    def __init__(self, server: MySQL) -> None:
        self.is_open = threading.Event()
        super().__init__(server, "")

    def on_request(self, link: Link, message: bytes) -> None:
        if b"UPDATE quorlock SET token = ''" in message:
            self.is_open.wait(60)
        super().on_request(link, message)


def test_a_wake_up_that_overtakes_its_release_grants_nothing(
    server: MySQL, proxy: RecordingProxy, connect: Connect, enqueue: Any, pool: ThreadPoolExecutor, stack: contextlib.ExitStack
) -> None:
    gate = stack.enter_context(contextlib.closing(ReleaseGate(server)))
    first, client = connect().acquire("job"), connect(gate.url, ttl=600, server_timeout=60)
    # It releases immediately, so it still has the queue lock.
    released = pool.submit(lambda: client.acquire("job").release())
    eventually(lambda: server.waiting(KEY))
    waiter = enqueue(connect(proxy.url))
    first.release()
    eventually(lambda: any("DO RELEASE_LOCK(" in query for query in gate.queries))
    seen = len(proxy.queries)
    eventually(lambda: len(proxy.queries) > seen + 5)
    assert not waiter.done() and not released.done()
    gate.is_open.set()
    assert released.result(20) and waiter.result(20).release()


def test_a_new_holder_leaves_the_queue_and_releases_its_session_locks(server: MySQL, connect: Connect, enqueue: Any, run: Run) -> None:
    client, lease = connect(), connect().acquire("job")
    waiter = enqueue(client)
    lease.release()
    with waiter.result(20):
        assert client.inspect("job").waiters == 0
        eventually(lambda: run(f"SELECT IS_FREE_LOCK(SHA2(token, 224)) AND IS_FREE_LOCK({QUEUE_LOCK}) {server.row(KEY)}"))


@pytest.mark.parametrize("quirk", ["", "own session IDs"])
def test_handoffs_keep_mutual_exclusion(proxy: RecordingProxy, connect: Connect, pool: ThreadPoolExecutor) -> None:
    events: list[int] = []

    def work(client: quorlock.Client) -> None:
        for _ in range(10):
            with client.lock("job") as lease:
                events.append(lease.fence)
                lease.extend()
                events.append(lease.fence)

    list(pool.map(work, [connect(proxy.url) for _ in range(4)]))
    assert events == sorted(events) and len(set(events)) == 40
