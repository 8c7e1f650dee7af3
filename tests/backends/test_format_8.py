"""The dumps that 0.2.0 has written open whole. tests/compatibility/formats/8/write.py shows what they contain."""

import contextlib
import json
import time

import dumps
import pytest
import quorlock
from bed import ROOT
from shared_fixtures import on_backends

TTL, DAY, TICK = 600, 86400, 1_750_204_800


@pytest.fixture
def dump(backend):
    return json.loads((ROOT / f"tests/compatibility/formats/8/{backend}.json").read_text())


@pytest.fixture
def store(backend, request, stack):
    """Servers without any data of quorlock."""
    if backend in ("redis", "quorum"):
        return dumps.Redis(request.getfixturevalue("bed").servers(3 if backend == "quorum" else 1))
    if backend in ("etcd", "zookeeper"):
        return dumps.STORES[backend](request.getfixturevalue("start_server")())
    request.getfixturevalue("drop_schema")
    store = dumps.STORES[backend](request.getfixturevalue("server"))
    stack.callback(store.connection.close)
    return store


@pytest.fixture
def open_client(backend, store, stack):
    options = {"ttl": TTL, "server_timeout": 10, "wait": 60} | ({"max_ttl": TTL} if backend == "quorum" else {})
    return lambda **more: stack.enter_context(quorlock.Client(store.urls, **options, **more))


def assert_leases_open(client, exact, leases, has_waiters):
    """`leases` has the fencing token and the export of each lease in the dump."""

    def adopt_and_release(client, *names):
        for name in names:
            lease = client.adopt(leases[name]["export"])
            assert lease.fence == leases[name]["fence"] and lease.extend() > 0 and lease.release(), name

    for owner, name, label in [(client, "lock", "größe"), (exact, "exact", "old")]:
        if name in leases:
            info = owner.inspect(name)
            assert (info.fence, info.holder.label, info.holder.version) == (leases[name]["fence"], label, "0.2.0")
            assert info.waiters == has_waiters and 0 < info.remaining <= TTL + 1 and owner.try_acquire(name) is None
            adopt_and_release(owner, name)
            assert owner.acquire(name).fence > info.fence

    leader = client.election("leader").leader()
    assert (leader.fence, leader.holder.label) == (leases["leader"]["fence"], "web-1")
    client.break_lock("leader")
    # The leader notices a break at its next renewal, and its lock delay follows that.
    assert client.try_acquire("leader") is None and 60 < client.inspect("leader").remaining <= TTL / 3 + 61

    if "writer" in leases:
        assert [holder.label for holder in client.status("writer").rw] == ["rebuild"]
        assert client.rw_lock("writer").read().try_acquire() is None
        adopt_and_release(client, "writer")
        assert client.rw_lock("writer").write().acquire().fence > leases["writer"]["fence"]

        assert sorted(holder.label for holder in client.status("reader").rw) == ["first", "second"]
        with client.rw_lock("reader").read().acquire() as reader:
            assert reader.fence == leases["reader"]["fence"]
        for name in ("reader", "second reader"):
            assert client.rw_lock("reader").write().try_acquire() is None
            adopt_and_release(client, name)
        assert client.rw_lock("reader").write().acquire().fence > reader.fence

    if "permit" in leases:
        assert sorted(holder.label for holder in client.status("permit").permits) == ["one", "three"]
        assert client.semaphore("permit", 5, n=2).try_acquire() is None and client.semaphore("permit", 5).acquire().release()
        adopt_and_release(client, "weighted permit")
        assert client.semaphore("permit", 5, n=5).try_acquire() is None and client.semaphore("permit", 5, n=4).acquire().release()
        adopt_and_release(client, "permit")
        assert client.semaphore("permit", 5, n=5).acquire().fence > leases["weighted permit"]["fence"]


def assert_run_once_jobs_open(client):
    def run(name, **options):
        return client.run_once(name, keep=DAY, **options).run(lambda _: "again")

    for name, result in {"text": "größe", "bytes": b"\xff\x00sent", "json": {"pages": [42]}, "empty": None}.items():
        assert run(f"result/{name}") == result
    with pytest.raises(quorlock.ResultNotStoredError):
        run("result/unstored")
    with pytest.raises(quorlock.ServerRefusedError, match="max_attempts"):
        run("exhausted", max_attempts=1)
    with pytest.raises(quorlock.LockBusyError):
        run("delayed", retry_after=TTL, wait=0)
    # Only the record of the ended run lets `forget` free the lock.
    client.run_once("delayed", keep=DAY).forget()
    assert run("delayed") == "again"


def assert_scheduled_jobs_open(client):
    def job(name, tick, **options):
        return client.scheduled(name, cron="0 0 * * *", tz="UTC", **options).at(tick)

    for name, tick in [("succeeded", TICK), ("failed", TICK + DAY), ("running", TICK + DAY)]:
        record = client.job_record(name)
        assert record.last_success.tick.timestamp() == TICK
        assert (record.last_attempt.outcome, record.last_attempt.tick.timestamp()) == (name, tick)
    assert client.job_record("failed").last_attempt.error_type == "ZeroDivisionError"
    assert job("succeeded", TICK).attempt(lambda _: None).skipped == "done"
    assert job("running", TICK + 2 * DAY).attempt(lambda _: None).skipped == "overlap"
    assert job("failed", TICK + DAY, max_attempts=1).attempt(lambda _: None).skipped == "max_attempts"
    assert job("failed", TICK + DAY).run(lambda run: (run.attempt, run.last_tick.timestamp())) == (2, TICK)


def assert_rate_limits_open(client):
    # The metadata says which limit has written the state. Without it, 6 tokens of 10 would count as 12 of 20.
    assert client.rate_limit("bucket", 20, DAY).peek().remaining == 14
    # The limit with the short period is soon full, but that does not refill the weekly one.
    while client.rate_limit("periods", 10, 1).peek().remaining < 10:
        time.sleep(0.05)
    assert client.rate_limit("periods", 10, 7 * DAY).peek().remaining in (1, 2)


@on_backends("redis", "quorum", "postgresql", "mysql", "etcd", "zookeeper")
def test_the_dump_opens(backend, dump, store, open_client):
    shift = dumps.Shift(dump["written"])
    store.load(dump["data"], shift)
    fences = {name: shift.number(fence) for name, fence in dump["fences"].items()}
    leases = {name: {"fence": shift.number(it["fence"]), "export": shift.export(it["export"])} for name, it in dump["leases"].items()}
    client, is_redis = open_client(), backend in ("redis", "quorum")

    assert {"lock", "leader", "multi/1", "multi/2", "running"} <= set(client.names())
    assert client.acquire("released").fence > fences["released"]
    for name in ("multi/1", "multi/2"):
        assert client.inspect(name).fence == fences["multi"] and client.try_acquire(name) is None
    exact = open_client(exact_keys=True) if "exact" in leases else None
    assert_leases_open(client, exact, leases, has_waiters=is_redis)
    assert_run_once_jobs_open(client)
    assert_scheduled_jobs_open(client)
    if is_redis:
        assert_rate_limits_open(client)
    if backend == "redis":
        assert client.rate_limit("strict", 10, DAY, strict=True).peek().remaining == 4
        with pytest.raises(quorlock.StaleFenceError):
            client.atomic().fenced_set("stock", "8", fences["released"] - 1)
        assert client.atomic().fenced_get("stock", fences["released"]) == b"7"
    if backend == "quorum":
        assert client.run_once("forgotten", keep=DAY).run(lambda _: "again") == "again"


def promotion_record(backend, data):
    """Returns the record of the last promotion, and its time in µs."""
    if backend == "redis":
        record = data["servers"][0]["lock:client:grace"]["value"]
        return record, int(record.split()[1]) * 1000
    if backend == "postgresql":
        (record,) = (row["value"] for row in data["tables"]["quorlock.kept"] if row["key"] == "")
        return record, int(record.split()[1])
    (record,) = (row for row in data["tables"]["quorlock"] if row["name"] == "")
    return record, record["fence"]


@on_backends("redis", "postgresql", "mysql")
def test_a_recorded_grace_period_is_awaited_and_does_not_start_again(backend, dump, store, open_client):
    store.load(dump["data"], dumps.Shift(promotion_record(backend, dump["data"])[1]))
    record, promoted_at = promotion_record(backend, store.save())
    assert open_client().acquire("new").release()
    grace_period = 2 if backend == "redis" else 4
    assert (dumps.now_us() - promoted_at) / 1e6 > grace_period - 0.1
    assert promotion_record(backend, store.save())[0] == record


@on_backends("quorum")
def test_the_recorded_time_of_a_promotion_stays(dump, store, open_client):
    def records():
        return {key: store.servers[0].get(key) for key in store.servers[0].keys("lock:boot:*")}

    store.load(dump["data"], dumps.Shift(dump["written"] + 3_600_000_000))
    before = records()
    assert open_client().acquire("new").release()
    assert len(before) == 1 and records() == before


@on_backends("quorum")
def test_the_member_list_reveals_a_replaced_server(dump, store, bed):
    store.load(dump["data"], dumps.Shift(dump["written"]))
    with contextlib.closing(quorlock.Client([*store.urls[:2], bed.server()], server_timeout=10)) as client:
        assert client.acquire("new", wait=60).release()
    *_, replacement = store.servers[1].get("lock:client:servers:3").split()
    assert "@" in replacement
