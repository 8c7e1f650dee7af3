"""Oracle's MySQL 8.4 and 9, where they differ from MariaDB: logins, the process list, error codes and statement hints."""

import contextlib
import time

import pymysql
import pytest
import quorlock
from databases import PASSWORD
from mysql_servers import KINDS
from programs import eventually
from store_support import KEY, does_everything, on

pytestmark = on(*KINDS)


@pytest.fixture
def store(stores, kind):
    if kind not in stores:
        stores[kind] = KINDS[kind]()
    stores[kind].wipe()
    return stores[kind]


@pytest.fixture
def connect(store, stack, pool):
    return lambda url=store.url, **options: stack.enter_context(quorlock.Client(url, wait=40, **options))


@pytest.fixture
def change(store, stack):
    """Runs a statement now, and the one that undoes it after the test."""

    def change(statement, undo):
        store.sql(statement)
        stack.callback(store.sql, undo)

    return change


@pytest.fixture
def account(store, change):
    """Creates the user `other`, and returns its URL."""

    def account(how):
        change(f"CREATE USER other {how}; GRANT ALL ON shop.* TO other", "DROP USER other")
        return store.url_of("other", "s3cret")

    return account


@pytest.fixture(params=["'😀'".encode(), b"_binary'\x9f\xe2\x80\xff\xc1'"], ids=["emoji", "binary"])
def unreadable_statement(request, store, pool, stack):
    """The application runs a statement that is not valid utf8mb3, the character set of information_schema."""
    session = pymysql.connect(user="app", password=PASSWORD, database="shop", unix_socket=socket_of(store))
    running = pool.submit(session.query, b"SELECT SLEEP(600) s, LENGTH(" + request.param + b") n")
    eventually(lambda: store.sql(f"SELECT 1 FROM performance_schema.processlist WHERE ID = {session.thread_id()} AND STATE = 'User sleep'"))
    yield
    store.sql(f"KILL QUERY {session.thread_id()}")
    running.exception()
    session.close()


def socket_of(store):
    return str(store.folder / "mysql.sock")


def is_refused(client, advice):
    with pytest.raises(quorlock.ServerRefusedError, match=advice) as refused:
        client.acquire("job")
    assert "s3cret" not in str(refused.value)


def test_locks_and_the_order_of_waiters(connect, queue):
    does_everything(connect(), queue)
    lease = connect().acquire("job")
    for waiter in [queue(connect()) for _ in range(3)]:
        assert lease.release()
        assert waiter.result(30).fence > lease.fence
        lease = waiter.result()


def test_waiters_outlast_a_statement_time_limit(store, connect, queue, change):
    change("SET GLOBAL max_execution_time = 900", "SET GLOBAL max_execution_time = 0")
    lease = connect().acquire("job")
    waiters = [queue(connect()) for _ in range(3)]
    eventually(lambda: store.sql("SELECT MIN(TIME) >= 2 FROM performance_schema.processlist WHERE STATE = 'User lock'") == "1")
    for waiter in waiters:
        lease.release()
        lease = waiter.result(30)


def test_waiters_are_listed_beside_any_statement(connect, queue, unreadable_statement):
    client = connect()
    lease = client.acquire("job")
    waiters = [queue(connect()) for _ in range(3)]
    assert client.inspect("job").waiters == 3 and client.election("job").leader().fence == lease.fence
    lease.confirm()
    for waiter in waiters:
        lease.release()
        lease = waiter.result(30)


def test_a_waiter_is_cancelled_beside_any_statement(store, connect, queue, unreadable_statement):
    def kills():
        return int(store.sql("SHOW GLOBAL STATUS LIKE 'Com_kill'").split()[1])

    with connect().lock("job"):
        first, before = queue(connect()), kills()
        assert isinstance(queue(connect(), wait=5).exception(), quorlock.LockBusyError)
        eventually(lambda: kills() > before and store.waiting(KEY) == 1)
    assert first.result(30).release()


def test_an_overdue_statement_is_stopped_beside_any_statement(store, connect, pool, unreadable_statement):
    with pymysql.connect(user="app", password=PASSWORD, database="shop", unix_socket=socket_of(store)) as session:
        overdue = pool.submit(session.query, "/* quorlock one 0s */ SELECT SLEEP(50)")
        eventually(lambda: store.sql("SELECT 1 FROM performance_schema.processlist WHERE INFO LIKE '/* quorlock one%'"))
        assert connect().ping(30)[0].error is None
        assert overdue.exception()


@pytest.mark.parametrize("plugin", ["caching_sha2_password", "sha256_password"])
@pytest.mark.parametrize("transport", ["ssl-mode=PREFERRED", "ssl-mode=DISABLED", "ssl-mode=VERIFY_CA&ssl-ca={data}/ca.pem", "socket={socket}"])
def test_each_plugin_on_each_transport(store, connect, account, plugin, transport):
    query = "?" + transport.format(data=store.folder / "data", socket=socket_of(store))
    url = account(f"IDENTIFIED WITH {plugin} BY 's3cret'") + query
    is_refused(connect(store.url_of("other", "wrong") + query), "Access denied")
    # The second login finds the password in the server's cache.
    for _ in range(2):
        assert connect(url).acquire("job").release()
    store.sql("ALTER USER other IDENTIFIED BY ''")
    assert connect(store.url_of("other", "") + query).acquire("job").release()


def test_a_password_that_is_too_long_for_rsa_needs_tls(store, connect, account):
    account(f"IDENTIFIED BY '{'p' * 250}'")
    url = store.url_of("other", "p" * 250)
    is_refused(connect(f"{url}?ssl-mode=DISABLED"), "too long.*TLS")
    assert connect(url).acquire("job").release()


@pytest.mark.parametrize("query", ["", "?ssl-mode=DISABLED"])
def test_a_mistyped_user_is_blamed(store, connect, query):
    """The server picks a plugin at random for each unknown user."""
    for number in range(24):
        is_refused(connect(store.url_of(f"ap{number}{len(query)}") + query), "Access denied for user|the user may not exist")


@pytest.mark.parametrize(
    ("condition", "advice"),
    [("PASSWORD EXPIRE", "has expired"), ("ACCOUNT LOCK", "ACCOUNT UNLOCK"), ("REQUIRE SSL", "if the account requires TLS")],
)
def test_an_unusable_account_is_refused(connect, account, condition, advice):
    is_refused(connect(account(f"IDENTIFIED BY 's3cret' {condition}") + "?ssl-mode=DISABLED"), advice)


def test_required_tls_is_named(store, connect, change):
    change("SET GLOBAL require_secure_transport = ON", "SET GLOBAL require_secure_transport = OFF")
    is_refused(connect(f"{store.url}?ssl-mode=DISABLED"), "sslmode=require")
    assert connect().acquire("job").release()


@pytest.mark.parametrize("setting", ["SET GLOBAL read_only = {}", "SET GLOBAL transaction_read_only = {}", "ALTER DATABASE shop READ ONLY = {}"])
def test_a_read_only_server_is_named(store, connect, change, setting):
    lease = connect().acquire("held", ttl=600)
    change(setting.format(1), f"SET SESSION transaction_read_only = 0; {setting.format(0)}")
    # A global default applies only to new sessions.
    store.cut()
    for call in lease.extend, lambda: connect().try_acquire("job"):
        with pytest.raises(quorlock.UnavailableError, match="(?i)read.only.*connect to the primary"):
            call()


def test_max_hold_frees_the_lock_on_time(store, connect):
    """The TTL is long enough to tell a renewal for a whole TTL from one that ends at `max_hold`."""
    lease = connect().acquire("job", ttl=6, max_hold=8)
    granted, latest_end = time.monotonic(), 0
    while (asked := time.monotonic()) and (left := store.left(KEY)):
        latest_end = max(latest_end, asked - granted + left[0] / 1000)
        time.sleep(0.1)
    assert 6 < latest_end < 9
    assert connect().try_acquire("job").fence > lease.fence


def test_a_lease_outlasts_a_crash(store, connect):
    """The restart also empties the password cache."""
    store.sql("SET GLOBAL innodb_flush_log_at_trx_commit = 1")
    lease = connect().acquire("job", ttl=600)
    store.kill()
    store.start()

    def extend():
        with contextlib.suppress(quorlock.UnavailableError):
            return lease.extend() or True

    eventually(extend)
    assert connect().try_acquire("job") is None and lease.release()
