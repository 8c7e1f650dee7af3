"""Wrote the dumps in this folder, with the wheel of 0.2.0 and every primitive in use. tests/backends/test_format_8.py opens them.

After `make test-backends last-release`, run it from the repository's root:

    PYTHONPATH=$(echo target/releases/da7ab3d4/venv/lib/*/site-packages):tests/testbed \\
      target/test-python/bin/python tests/compatibility/formats/8/write.py redis quorum postgresql mysql etcd zookeeper
"""

import contextlib
import json
import os
import sys
import threading
from pathlib import Path

import dumps
import quorlock
import stores
from bed import Bed, until

TTL, DAY = 600, 86400
# The ticks are far in the past, so that loading a dump does not move them.
TICK = 1_750_204_800
RESULTS = {"text": "größe", "bytes": b"\xff\x00sent", "json": {"pages": [42]}, "empty": None, "unstored": "x" * 70_000}


def launch(backend, stack):
    if backend in dumps.STORES:
        return dumps.STORES[backend](stack.enter_context(contextlib.closing(stores.KINDS[backend]())))
    return dumps.Redis(stack.enter_context(contextlib.closing(Bed())).servers(3 if backend == "quorum" else 1))


def prepare(backend, store):
    """Makes the server look promoted to the next client, so that it records a grace period."""
    if backend == "zookeeper":
        with store.server.admin() as nodes:
            store.skip_to(nodes, store.FIRST_TRANSACTION)
    if backend in ("redis", "postgresql", "mysql"):
        with quorlock.Client(store.urls, server_timeout=10) as client:
            client.acquire("released").release()
    if backend == "redis":
        store.servers[0].set("lock:client:grace", "other/ 1 0")
    elif backend == "postgresql":
        store.run("UPDATE quorlock.kept SET value = '00000000 0' WHERE key = ''")
    elif backend == "mysql":
        store.run("UPDATE quorlock SET bell = bell + 1 WHERE name = ''")


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def fail(_):
    raise ZeroDivisionError


def hold_leases(backend, client, exact):
    """Returns the fencing token and the export of each lease."""
    leases = {
        "lock": client.acquire("lock", label="größe"),
        "leader": client.election("leader", lock_delay=60, label="web-1").campaign(),
    }
    if backend != "mysql":
        leases["writer"] = client.rw_lock("writer").write(label="rebuild").acquire()
        client.rw_lock("reader").write().acquire().release()
        leases["reader"] = client.rw_lock("reader").read(label="first").acquire()
        leases["second reader"] = client.rw_lock("reader").read(label="second").acquire()
    if backend not in ("mysql", "quorum"):
        leases["permit"] = client.semaphore("permit", 5, label="one").acquire()
        leases["weighted permit"] = client.semaphore("permit", 5, n=3, label="three").acquire()
    if exact:
        leases["exact"] = exact.acquire("exact", label="old")
        for waiter, name in [(client, "lock"), (exact, "exact")]:
            in_background(waiter.acquire, name)
            until(lambda waiter=waiter, name=name: waiter.inspect(name).waiters, 60)
    return {name: {"fence": lease.fence, "export": lease.export()} for name, lease in leases.items()}


def run_jobs(client):
    for name, result in RESULTS.items():
        client.run_once(f"result/{name}", keep=DAY).run(lambda _, result=result: result)
    with contextlib.suppress(ZeroDivisionError):
        client.run_once("exhausted", keep=DAY, max_attempts=1).run(fail)
    with contextlib.suppress(ZeroDivisionError):
        client.run_once("delayed", keep=DAY, retry_after=TTL).run(fail)

    for name in ("succeeded", "failed", "running"):
        client.scheduled(name, cron="0 0 * * *", tz="UTC").at(TICK).run(lambda _: None)
    with contextlib.suppress(ZeroDivisionError):
        client.scheduled("failed", cron="0 0 * * *", tz="UTC").at(TICK + DAY).run(fail)
    started = threading.Event()
    running = client.scheduled("running", cron="0 0 * * *", tz="UTC").at(TICK + DAY)
    in_background(running.run, lambda _: started.set() or threading.Event().wait())
    assert started.wait(60)


def forget_without_one_server(client, server):
    """Leaves a tombstone on the other servers, and the result on this one."""
    job, key = client.run_once("forgotten", keep=DAY), "lock:{forgotten}:result"
    job.run(lambda _: "old")
    until(lambda: server.exists(key), 60)
    result = server.get(key)
    job.forget()
    until(lambda: server.exists(f"{key}:label") and not server.exists(key), 60)
    server.delete(f"{key}:label")
    server.set(key, result, ex=DAY)


def use_rate_limits(backend, client):
    assert client.rate_limit("bucket", 10, DAY).take(6).allowed
    assert client.rate_limit("periods", 10, 7 * DAY).take(8).allowed
    assert client.rate_limit("periods", 10, 1).acquire(1, wait=60).allowed
    if backend == "redis":
        assert client.rate_limit("strict", 10, DAY, strict=True).take(6).allowed


def write(backend, stack):
    store = launch(backend, stack)
    prepare(backend, store)
    options = {"ttl": TTL, "server_timeout": 10} | ({"max_ttl": TTL} if backend == "quorum" else {})
    client = quorlock.Client(store.urls, **options)
    # With `exact_keys` on ZooKeeper, a lock ends with its session.
    exact = quorlock.Client(store.urls, exact_keys=True, **options) if backend in ("redis", "quorum") else None
    with client.lock("released") as released:
        if backend == "redis":
            client.atomic().fenced_set("stock", "7", released.fence)
    multi_lock = client.lock_all(["multi/1", "multi/2"]).acquire()
    leases = hold_leases(backend, client, exact)
    run_jobs(client)
    if backend == "quorum":
        forget_without_one_server(client, store.servers[2])
    if backend in ("redis", "quorum"):
        use_rate_limits(backend, client)
    fences = {"released": released.fence, "multi": multi_lock.fence}
    dump = {"written": dumps.now_us(), "fences": fences, "leases": leases, "data": store.save()}
    Path(__file__).with_name(f"{backend}.json").write_text(json.dumps(dump, indent=1) + "\n")


if __name__ == "__main__":
    assert quorlock.__version__ == "0.2.0", quorlock.__file__
    for name in sys.argv[1:]:
        with contextlib.ExitStack() as servers:
            write(name, servers)
    # The waiters and the running jobs never end.
    os._exit(0)
