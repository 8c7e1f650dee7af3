"""Oracle's MySQL 8.4 and 9, where they differ from MariaDB: logins, the process list, error codes and statement hints."""

import contextlib
import time

import pymysql
import pytest
import quorlock
from databases import PASSWORD
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY, assert_basic_operations_work, assert_refused

pytestmark = [on_backends("mysql-8.4", "mysql-9"), pytest.mark.slow]


@pytest.fixture
def connect(server, stack, pool):
    """Unlike the shared fixture, this one keeps the default timeouts."""
    return lambda url=server.url, **options: stack.enter_context(quorlock.Client(url, wait=40, **options))


@pytest.fixture
def change(server, stack):
    """Runs a statement now, and the one that undoes it after the test."""

    def change(statement, undo):
        server.sql(statement)
        stack.callback(server.sql, undo)

    return change


@pytest.fixture
def account(server, change):
    """Creates the user `other`, and returns its URL."""

    def account(how):
        change(f"CREATE USER other {how}; GRANT ALL ON shop.* TO other", "DROP USER other")
        return server.url_of("other", "s3cret")

    return account


@pytest.fixture(params=["'😀'".encode(), b"_binary'\x9f\xe2\x80\xff\xc1'"], ids=["emoji", "binary"])
def unreadable_statement(request, server, pool, stack):
    """The application runs a statement that is not valid utf8mb3, the character set of information_schema."""
    session = pymysql.connect(user="app", password=PASSWORD, database="shop", unix_socket=socket_of(server))
    running = pool.submit(session.query, b"SELECT SLEEP(600) s, LENGTH(" + request.param + b") n")
    eventually(lambda: server.sql(f"SELECT 1 FROM performance_schema.processlist WHERE ID = {session.thread_id()} AND STATE = 'User sleep'"))
    yield
    server.sql(f"KILL QUERY {session.thread_id()}")
    running.exception()
    session.close()


def socket_of(server):
    return str(server.folder / "mysql.sock")


def test_locks_work_and_waiters_are_served_in_order(connect, enqueue):
    assert_basic_operations_work(connect(), enqueue)
    lease = connect().acquire("job")
    for waiter in [enqueue(connect()) for _ in range(3)]:
        assert lease.release()
        assert waiter.result(30).fence > lease.fence
        lease = waiter.result()


def test_waiters_keep_their_order_under_a_statement_timeout(server, connect, enqueue, change):
    change("SET GLOBAL max_execution_time = 900", "SET GLOBAL max_execution_time = 0")
    lease = connect().acquire("job")
    waiters = [enqueue(connect()) for _ in range(3)]
    eventually(lambda: server.sql("SELECT MIN(TIME) >= 2 FROM performance_schema.processlist WHERE STATE = 'User lock'") == "1")
    for waiter in waiters:
        lease.release()
        lease = waiter.result(30)


def test_waiters_are_listed_despite_an_unreadable_statement(connect, enqueue, unreadable_statement):
    client = connect()
    lease = client.acquire("job")
    waiters = [enqueue(connect()) for _ in range(3)]
    assert client.inspect("job").waiters == 3 and client.election("job").leader().fence == lease.fence
    lease.confirm()
    for waiter in waiters:
        lease.release()
        lease = waiter.result(30)


def test_a_waiter_is_cancelled_despite_an_unreadable_statement(server, connect, enqueue, unreadable_statement):
    def kills():
        return int(server.sql("SHOW GLOBAL STATUS LIKE 'Com_kill'").split()[1])

    with connect().lock("job"):
        first, before = enqueue(connect()), kills()
        assert isinstance(enqueue(connect(), wait=5).exception(), quorlock.LockBusyError)
        eventually(lambda: kills() > before and server.waiting(KEY) == 1)
    assert first.result(30).release()


def test_an_overdue_statement_is_cancelled_despite_an_unreadable_one(server, connect, pool, unreadable_statement):
    with pymysql.connect(user="app", password=PASSWORD, database="shop", unix_socket=socket_of(server)) as session:
        overdue = pool.submit(session.query, "/* quorlock one 0s */ SELECT SLEEP(50)")
        eventually(lambda: server.sql("SELECT 1 FROM performance_schema.processlist WHERE INFO LIKE '/* quorlock one%'"))
        assert connect().ping(30)[0].error is None
        assert overdue.exception()


@pytest.mark.parametrize("plugin", ["caching_sha2_password", "sha256_password"])
@pytest.mark.parametrize("transport", ["ssl-mode=PREFERRED", "ssl-mode=DISABLED", "ssl-mode=VERIFY_CA&ssl-ca={data}/ca.pem", "socket={socket}"])
def test_each_authentication_plugin_works_on_each_transport(server, connect, account, plugin, transport):
    query = "?" + transport.format(data=server.folder / "data", socket=socket_of(server))
    url = account(f"IDENTIFIED WITH {plugin} BY 's3cret'") + query
    assert_refused(connect(server.url_of("other", "wrong") + query), "Access denied")
    # The second login finds the password in the server's cache.
    for _ in range(2):
        assert connect(url).acquire("job").release()
    server.sql("ALTER USER other IDENTIFIED BY ''")
    assert connect(server.url_of("other", "") + query).acquire("job").release()


def test_a_password_that_is_too_long_for_rsa_needs_tls(server, connect, account):
    account(f"IDENTIFIED BY '{'p' * 250}'")
    url = server.url_of("other", "p" * 250)
    assert_refused(connect(f"{url}?ssl-mode=DISABLED"), "too long.*TLS")
    assert connect(url).acquire("job").release()


@pytest.mark.parametrize("query", ["", "?ssl-mode=DISABLED"])
def test_an_unknown_user_is_reported_as_the_likely_cause(server, connect, query):
    """The server picks a plugin at random for each unknown user."""
    for number in range(24):
        assert_refused(connect(server.url_of(f"ap{number}{len(query)}") + query), "Access denied for user|the user may not exist")


@pytest.mark.parametrize(
    ("condition", "advice"),
    [("PASSWORD EXPIRE", "has expired"), ("ACCOUNT LOCK", "ACCOUNT UNLOCK"), ("REQUIRE SSL", "if the account requires TLS")],
)
def test_an_unusable_account_is_refused(connect, account, condition, advice):
    assert_refused(connect(account(f"IDENTIFIED BY 's3cret' {condition}") + "?ssl-mode=DISABLED"), advice)


def test_a_server_that_requires_tls_is_reported_with_advice(server, connect, change):
    change("SET GLOBAL require_secure_transport = ON", "SET GLOBAL require_secure_transport = OFF")
    assert_refused(connect(f"{server.url}?ssl-mode=DISABLED"), "sslmode=require")
    assert connect().acquire("job").release()


@pytest.mark.parametrize("setting", ["SET GLOBAL read_only = {}", "SET GLOBAL transaction_read_only = {}", "ALTER DATABASE shop READ ONLY = {}"])
def test_a_read_only_server_is_reported_with_advice(server, connect, change, setting):
    lease = connect().acquire("held", ttl=600)
    change(setting.format(1), f"SET SESSION transaction_read_only = 0; {setting.format(0)}")
    # A global default applies only to new sessions.
    server.cut()
    for call in lease.extend, lambda: connect().try_acquire("job"):
        with pytest.raises(quorlock.UnavailableError, match="(?i)read.only.*connect to the primary"):
            call()


def test_max_hold_frees_the_lock_on_time(server, connect):
    """The TTL is long enough to tell a renewal for a whole TTL from one that ends at `max_hold`."""
    lease = connect().acquire("job", ttl=6, max_hold=8)
    granted, latest_end = time.monotonic(), 0
    while (asked := time.monotonic()) and (left := server.left(KEY)):
        latest_end = max(latest_end, asked - granted + left[0] / 1000)
        time.sleep(0.1)
    assert 6 < latest_end < 9
    assert connect().try_acquire("job").fence > lease.fence


def test_a_lease_survives_a_server_crash(server, connect):
    """The restart also empties the password cache."""
    server.sql("SET GLOBAL innodb_flush_log_at_trx_commit = 1")
    lease = connect().acquire("job", ttl=600)
    server.kill()
    server.start()

    def extend():
        with contextlib.suppress(quorlock.UnavailableError):
            return lease.extend() or True

    eventually(extend)
    assert connect().try_acquire("job") is None and lease.release()
