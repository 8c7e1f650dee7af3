"""Data of every earlier format opens. tests/compatibility/formats/README.md lists the formats, and the other tests of each."""

import base64
import contextlib
import sqlite3
import time
import uuid
from datetime import UTC, datetime

import psycopg
import pymysql
import pytest
import quorlock
import redis
from bed import ROOT
from databases import HOST, PASSWORD
from programs import eventually
from quorlock.sql import create_fence_table, fenced_transaction, prune_fences
from shared_fixtures import on_backends
from znodes import digest

from .helpers import KEY, SCHEMA_VERSION, SCHEMA_VERSION_QUERY

FORMATS = ROOT / "tests/compatibility/formats"
TOKEN = "50185cf9f85146529de4c5bddf2485af.9f2c1e7ab4d05c83e6f1a2b3c4d5e6f708192a3b"
TTL_MS = 600_000
RESULT_KEY, RESULT = "lock:{mail}:result", "1750000320000007+sent"
RECORD_KEY = "lock:{report}:result:result"


@pytest.fixture
def ahead():
    """A fence that is ahead of the clock, so that only the stored data can keep later fences above it."""
    return (int(time.time()) + 600) * 1_000_000


@pytest.fixture
def db(url):
    with redis.Redis.from_url(url, decode_responses=True) as db:
        yield db


def export_of_format_1(token, fence):
    """The fields are the token, the fence, the TTL, `renew`, `max_hold`, the lock delay, the label's length, the label and the name."""
    text = f"{token} {fence} {TTL_MS} 1 0 0 3 oldjob"
    return "quorlock1-" + base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def values_of(stored_format):
    """Returns a run-once job's result and, from format 4 on, a scheduled job's record."""
    if stored_format < 4:
        return {RESULT_KEY: RESULT}
    return {RESULT_KEY: RESULT, RECORD_KEY: (FORMATS / f"{min(stored_format, 5)}/job_record.txt").read_text()}


def assert_lock_opens(client, fence):
    """The lock `job` is held with TOKEN, this fence and the label `old`."""
    info = client.inspect("job")
    assert (info.held, info.fence, info.holder.label) == (True, fence, "old") and 0 < info.remaining <= TTL_MS / 1000 + 1
    assert client.names() == ["job"] and client.try_acquire("job") is None
    lease = client.adopt(export_of_format_1(TOKEN, fence))
    assert (lease.name, lease.fence) == ("job", fence) and lease.extend() > 0 and lease.release()
    assert client.acquire("job").fence > fence


def assert_values_open(client, stored_format):
    assert client.run_once("mail", keep=600).run(lambda _: b"again") == b"sent"
    if stored_format >= 4:
        tick, record = datetime.fromtimestamp(1750208400, UTC), client.job_record("report")
        assert (record.last_success.tick, record.last_success.fence, record.last_success.host) == (tick, 1798758618671881, "web-1")
        job = client.scheduled("report", cron="0 3 * * *", tz="Europe/Berlin")
        assert job.at(tick).attempt(lambda _: None).skipped == "done"
        assert job.at(tick.timestamp() + 86400).run(lambda run: run.last_tick) == tick


def test_a_redis_lock_of_format_1(db, client, ahead):
    for key, value in {KEY: TOKEN, f"{KEY}:fence": ahead, f"{KEY}:label": "old"}.items():
        db.set(key, value, px=TTL_MS)
    assert_lock_opens(client, ahead)


@pytest.mark.parametrize("stored_format", [1, 4, 5])
def test_results_and_job_records_on_redis(db, client, stored_format):
    for key, value in values_of(stored_format).items():
        db.set(key, value, px=TTL_MS)
    assert_values_open(client, stored_format)


@pytest.mark.parametrize(("suffix", "mode"), [("semaphore", "1"), ("rw", "r"), ("rw", "w")])
def test_a_permit_a_reader_and_a_writer_of_format_1(db, client, ahead, suffix, mode):
    key, token = f"{KEY}:{suffix}", TOKEN + mode
    db.zadd(key, {token: int(time.time() * 1000) + TTL_MS})
    db.hset(f"{key}:label", token, "old")
    db.set(f"{key}:fence", ahead, px=TTL_MS)
    rival, status = client.semaphore("job", 1) if suffix == "semaphore" else client.rw_lock("job").write(), client.status("job")
    assert [holder.label for holder in status.permits + status.rw] == ["old"] and rival.try_acquire() is None
    lease = client.adopt(export_of_format_1(token, ahead))
    assert lease.fence == ahead and lease.release()
    assert rival.acquire().fence > ahead


def test_a_fenced_value_of_format_1(db, client):
    db.mset({"stock": "7", "{stock}:fence": 20})
    with pytest.raises(quorlock.StaleFenceError):
        client.atomic().fenced_set("stock", "8", 19)
    assert client.atomic().fenced_get("stock", 20) == b"7"


class TestExactKeys:
    """Formats 1 and 2 store the fence of a lock with `exact_keys` where the lock without that option has it. Format 8 has a key for it."""

    @pytest.fixture(params=[f"{KEY}:fence", f"{KEY}:fence:fence"], ids=["format_1", "format_8"])
    def fence_key(self, request):
        return request.param

    @pytest.fixture(params=["server", "quorum", "cluster"])
    def urls(self, bed, request):
        return bed.ask(*{"server": ["server"], "quorum": ["servers", 3], "cluster": ["cluster", 3]}[request.param]).split()

    @pytest.fixture
    def client(self, urls):
        with quorlock.Client(urls, exact_keys=True, server_timeout=3, wait=30) as client:
            yield client

    @pytest.fixture
    def store(self, urls, stack):
        servers = [stack.enter_context(redis.Redis.from_url(url)) for url in urls]
        if servers[0].info("cluster")["cluster_enabled"]:
            servers = [stack.enter_context(redis.RedisCluster.from_url(urls[0]))]
        return lambda key, value, ttl_ms=TTL_MS: [server.set(key, value, px=ttl_ms) for server in servers]

    def test_an_acquire_continues_above_the_fence(self, client, store, fence_key, ahead):
        store(fence_key, ahead)
        assert client.acquire("job").fence > ahead

    def test_a_waiter_continues_above_the_fence_of_a_holder_that_expires(self, client, store, fence_key, ahead):
        store(fence_key, ahead)
        store("job", TOKEN, 300)
        assert client.acquire("job").fence > ahead

    def test_a_break_continues_above_the_fence_that_inspect_shows(self, client, store, fence_key, ahead):
        store(fence_key, ahead)
        store("job", TOKEN)
        assert client.inspect("job").fence == ahead < client.break_lock("job") < client.acquire("job").fence

    def test_an_export_is_adopted(self, client, store, fence_key, ahead):
        store(fence_key, ahead)
        store("job", TOKEN)
        assert client.names() == ["job"] and client.try_acquire("job") is None
        lease = client.adopt(export_of_format_1(TOKEN, ahead))
        assert lease.fence == client.inspect("job").fence == ahead and lease.extend() > 0 and lease.release()
        assert client.acquire("job").fence > ahead


def test_an_unclaimed_handoff_of_format_5(db, client, ahead):
    """The scripts of format 5 have handed the lock to the first of a client's two waiters, and its claim window has ended."""
    frozen = "00000000000080000000000000000002"
    db.set(f"{KEY}:fence", ahead, px=TTL_MS)
    db.set(f"{KEY}:queue:fence", f"{frozen} {ahead}", px=TTL_MS)
    db.zadd(f"{KEY}:queue", {f"{frozen}.{2:040x}": 1799168502831494})
    with db.pubsub() as subscription:
        subscription.subscribe(f"lock:wake:{frozen}")
        eventually(subscription.get_message)
        assert client.try_acquire("job").fence > ahead
    assert not db.exists(f"{KEY}:queue", f"{KEY}:queue:fence")


def test_a_strict_limit_of_format_7(db, client):
    """The scripts of format 7 have stored these values for 10 tokens of 30 a day. Only the times are moved to the present."""
    seconds, microseconds = db.time()
    written = seconds * 1_000_000 + microseconds
    expiry = written + 87_197_377_502
    db.set("lock:{api}:rate:queue", f"{written} 20751719 {written} {expiry} 10", px=87_197_377)
    db.set("lock:{api}:rate:queue:label", f"{written} 86400000000 86400000000 {expiry} 0", px=87_197_377)
    limit = client.rate_limit("api", 30, 86400, strict=True)
    assert not limit.take(21).allowed and limit.take(20).allowed
    assert 86400 < limit.peek().retry_after <= 87_198


@on_backends("postgresql")
@pytest.mark.parametrize("stored_format", [2, 3, 4, 5, 6, 7])
def test_postgresql(server, drop_schema, client, ahead, stored_format):
    server.sql("SET ROLE app; SET check_function_bodies = off;" + (FORMATS / f"{stored_format}/postgresql.sql").read_text())
    server.set_fence(KEY, ahead)
    fence = int(server.sql(f"SELECT got FROM quorlock.take('{KEY}', '{TOKEN}', {2**32}, {2**32}, {TTL_MS * 1000}, 'old', NULL, 1000000)"))
    for key, value in values_of(stored_format).items():
        server.sql(f"SELECT quorlock.keep('{key}', '{value}', {TTL_MS * 1000}, NULL, NULL)")
    assert fence > ahead
    assert_lock_opens(client, fence)
    assert_values_open(client, stored_format)
    assert server.sql(SCHEMA_VERSION_QUERY["postgresql"]) == SCHEMA_VERSION["postgresql"]


@on_backends("mysql")
@pytest.mark.parametrize("stored_format", [2, 4])
def test_mysql(server, drop_schema, client, ahead, stored_format):
    server.sql((FORMATS / "2/mysql.sql").read_text())
    ends = f"{server.NOW} + {TTL_MS * 1000}"
    server.sql(f"REPLACE INTO quorlock VALUES ('{KEY}', '{TOKEN}', {ahead}, {ends}, 0, 'old')")
    for key, value in values_of(stored_format).items():
        server.sql(f"INSERT INTO quorlock VALUES ('{key}', '', 0, {ends}, 0, '{value}')")
    assert_lock_opens(client, ahead)
    assert_values_open(client, stored_format)


@on_backends("etcd")
@pytest.mark.parametrize("stored_format", [2, 4])
def test_etcd(server, client, ahead, stored_format):
    def put(key, value):
        lease = server.ctl("lease", "grant", str(TTL_MS // 1000))["ID"]
        return server.ctl("put", f"--lease={lease:x}", key, value)["header"]["revision"]

    server.ctl("put", "lock:epoch", str(ahead))
    revision = put(f"{KEY}/h{TOKEN}", f"+{ahead} old")
    for key, value in values_of(stored_format).items():
        put(f"{key}/v", value)
    assert_lock_opens(client, ahead + revision)
    assert_values_open(client, stored_format)


@on_backends("zookeeper")
@pytest.mark.parametrize("stored_format", [3, 4])
def test_zookeeper(server, client, ahead, stored_format):
    root = f"{server.CHROOT}/quorlock"
    with server.admin() as nodes:

        def create(path, data=""):
            nodes.create(root + path, [f"digest:{digest('app', PASSWORD)}:cdrwa"], data.encode())
            return nodes.last_transaction(root + path)

        for path in ("", "/locks", "/values", "/clock", "/election", "/sweep", f"/locks/{KEY}"):
            create(path)
        origin = create("/fence", str(ahead))
        granted = create(f"/locks/{KEY}/h_{TOKEN}", f"{TTL_MS} held {ahead} {origin} old")
        for key, value in values_of(stored_format).items():
            create(f"/values/{key}", f"{TTL_MS} kept 0 0 {value}")
    assert_lock_opens(client, ahead + granted - origin)
    assert_values_open(client, stored_format)


@on_backends("sqlite", "postgresql", "mysql")
def test_the_fence_table_of_format_4(backend, request, stack, ahead):
    if backend == "sqlite":
        connection = sqlite3.connect(":memory:")
    else:
        server = request.getfixturevalue("server")
        stack.callback(server.sql, "DROP TABLE IF EXISTS quorlock_fences")
        login = {"host": HOST, "port": server.port, "user": "app", "password": PASSWORD}
        connection = psycopg.connect(**login, dbname="shop") if backend == "postgresql" else pymysql.connect(**login, database="shop")
    cursor = stack.enter_context(contextlib.closing(connection)).cursor()
    columns = "fence BIGINT NOT NULL, claimed_at BIGINT NOT NULL"
    if backend == "mysql":
        cursor.execute(f"CREATE TABLE quorlock_fences (id BINARY(64) PRIMARY KEY, {columns}, KEY claimed_at (claimed_at)) ENGINE = InnoDB")
    else:
        cursor.execute(f"CREATE TABLE quorlock_fences (id TEXT PRIMARY KEY, {columns})")
    # An ID is the SHA-256 of the lock's key. These are for `job` and `mail`.
    job = "befbcc8d5d122e59c08666ca04d50341283aac9f0c4fa66a5c1e7856bcc9f6da"
    mail = "e4a6243a7a0d22386df7dceef565e96adf7575261e606d47a14a3ffbdcf91e29"
    now = ahead - 600_000_000
    cursor.execute(f"INSERT INTO quorlock_fences VALUES ('{job}', {ahead}, {now}), ('{mail}', 1750000320000007, {now})")
    connection.commit()

    create_fence_table(connection)
    assert prune_fences(connection) == 0
    connection.commit()
    with quorlock.Client(f"memory://{uuid.uuid4()}") as client:
        with client.lock("job") as lease, pytest.raises(quorlock.StaleFenceError), fenced_transaction(connection, lease):
            pass
        with client.lock("mail") as lease, fenced_transaction(connection, lease):
            pass
    cursor.execute("SELECT fence FROM quorlock_fences ORDER BY fence")
    assert [fence for (fence,) in cursor.fetchall()] == [lease.fence, ahead]
