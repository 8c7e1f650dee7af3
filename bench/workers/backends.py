"""A worker for on_stores.py: backends.py LOCK URL PAIRS HOLDS.

For each line of input it measures one round, and prints the median seconds of a pair and of a handoff as JSON.
Each lock imports its own driver, because the environment of an earlier quorlock has no other packages.
"""

import http.client
import json
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from statistics import median
from typing import Any
from urllib.parse import urlsplit

WAITERS, HOLD = 8, 0.01

# Acquires the lock and returns the function that releases it.
Acquire = Callable[[], Callable[[], object]]


def ours(url: str) -> Acquire:
    import quorlock

    client = quorlock.Client(url, server_timeout=10)
    return lambda: client.acquire("job").release


def session_lock(connection: Any, lock: str, unlock: str) -> Acquire:
    cursor = connection.cursor()

    def acquire() -> Callable[[], object]:
        cursor.execute(lock)
        return lambda: cursor.execute(unlock)

    return acquire


def advisory(url: str) -> Acquire:
    import psycopg

    return session_lock(psycopg.connect(url, autocommit=True), "SELECT pg_advisory_lock(1)", "SELECT pg_advisory_unlock(1)")


def get_lock(url: str) -> Acquire:
    import pymysql

    parts = urlsplit(url)
    connection = pymysql.connect(host=parts.hostname, port=parts.port, user=parts.username, password=parts.password)
    return session_lock(connection, "SELECT GET_LOCK('job', 60)", "SELECT RELEASE_LOCK('job')")


def lock_service(url: str) -> Acquire:
    """Use etcd's lock service through its JSON gateway. The server itself waits for the lock, and replies once it is held."""
    connection = http.client.HTTPConnection(urlsplit(url).netloc)

    def post(path: str, **body: object) -> Any:
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        return json.load(connection.getresponse())

    def acquire() -> Callable[[], object]:
        key = post("lock/lock", name="am9i", lease=lease)["key"]
        return lambda: post("lock/unlock", key=key)

    lease = post("lease/grant", TTL=600)["ID"]
    return acquire


def kazoo_lock(url: str) -> Acquire:
    from kazoo.client import KazooClient

    parts = urlsplit(url)
    client = KazooClient(f"{parts.hostname}:{parts.port}{parts.path}", auth_data=[("digest", f"{parts.username}:{parts.password}")])
    client.start()
    lock = client.Lock("/job")

    def acquire() -> Callable[[], object]:
        lock.acquire()
        return lambda: lock.release()

    return acquire


LOCKS = {"quorlock": ours, "pg_advisory_lock": advisory, "GET_LOCK": get_lock, "the server's lock service": lock_service, "kazoo.Lock": kazoo_lock}


def pairs(acquire: Acquire, count: int) -> Iterator[float]:
    for _ in range(count):
        began = time.perf_counter()
        acquire()()
        yield time.perf_counter() - began


def handoffs(clients: list[Acquire], holds_each: int) -> list[float]:
    holds: list[tuple[float, float]] = []

    def work(acquire: Acquire) -> None:
        for _ in range(holds_each):
            release, began = acquire(), time.perf_counter()
            time.sleep(HOLD)
            holds.append((began, time.perf_counter()))
            release()

    with ThreadPoolExecutor(WAITERS) as pool:
        list(pool.map(work, clients))
    gaps = [began - ended for (_, ended), (began, _) in pairwise(holds)]
    assert min(gaps) > 0, "two clients held the lock at the same time"
    return gaps


def main(lock: str, url: str, count: str, holds_each: str) -> None:
    clients = [LOCKS[lock](url) for _ in range(WAITERS)]
    for acquire in clients:
        acquire()()
    print("ready", flush=True)
    for _ in sys.stdin:
        print(json.dumps({"pair": median(pairs(clients[0], int(count))), "handoff": median(handoffs(clients, int(holds_each)))}), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
