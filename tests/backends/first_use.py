"""A service in which a thread uses a feature for the first time, while the main thread forks workers that use it too.

Usage: first_use.py URLS OPTIONS_AS_JSON WORKERS PAUSES FEATURE...

This process never uses quorlock, so each trial is a fork of it. It prints the number of workers, and exits with 1 if one hung or failed.
"""

import asyncio
import contextlib
import datetime
import functools
import json
import os
import signal
import sys
import threading
import time
import traceback
import urllib.parse
import warnings

import pymysql
import quorlock
from quorlock.sql import fenced_transaction

HANG_LIMIT = 60


def name():
    return f"job/{os.getpid()}"


def lock(client):
    with client.lock(name(), ttl=datetime.timedelta(seconds=60)) as lease:
        lease.extend()
        lease.confirm()


def busy(client):
    lease = client.acquire(name())
    # The wait may end before a busy machine replies.
    with contextlib.suppress(quorlock.LockBusyError, quorlock.UnavailableError):
        client.acquire(name(), wait=0.01)
    with lease, contextlib.suppress(quorlock.DeadlockError):
        client.acquire(name())


def invalid(client):
    for wrong in {"ttl": "long"}, {"renew": 1}, {"label": 5}:
        with contextlib.suppress(quorlock.InvalidArgumentError):
            client.acquire(name(), **wrong)
    with contextlib.suppress(quorlock.InvalidArgumentError):
        client.lock_all(iter([5]))


def inspect(client):
    client.inspect(name())
    client.status(name())
    client.break_lock(name())


def open_mysql(url):
    parts = urllib.parse.urlsplit(url)
    login = {"user": parts.username, "password": parts.password}
    return pymysql.connect(host=parts.hostname, port=parts.port, **login, database=parts.path[1:], ssl_disabled=True)


def fenced(client):
    """Needs a MySQL URL. PyMySQL has no lock that could hang a child, as SQLite has."""
    with open_mysql(sys.argv[1]) as db, client.lock(name()) as lease, fenced_transaction(db, lease):
        pass


def strict(client):
    limit = client.rate_limit("{api}" + name(), 100, 60, strict=True).plus(client.rate_limit("{api}", 10**6, 1))
    limit.take()
    limit.give_back()


async def awaited(client):
    async with client.lock(name()):
        with contextlib.suppress(quorlock.LockBusyError):
            await client.acquire(name(), wait=0)


ON_EVERY_BACKEND = {
    "client": lock,
    "credentials": lock,
    "lock": lock,
    "asyncio": lambda client: asyncio.run(awaited(client)),
    "busy": busy,
    "invalid": invalid,
    "multi-lock": lambda client: client.lock_all([name() + "a", name() + "b"]).acquire().release(),
    "election": lambda client: client.election(name()).campaign().release(),
    "transfer": lambda client: client.adopt(client.acquire(name()).export()).release(),
    "run-once": lambda client: client.run_once(name(), keep=1).run(lambda _: 1),
    "schedule": lambda client: client.scheduled(name(), cron="* * * * *", tz="Europe/Paris").run(lambda _: 1),
    "local-schedule": lambda client: client.scheduled(name(), cron="* * * * *").record(),
    "inspect": inspect,
    "ping": lambda client: client.ping(),
}
SHARED = {
    "semaphore": lambda client: client.semaphore(name(), 2).acquire().release(),
    "read-write": lambda client: client.rw_lock(name()).write().acquire().downgrade().release(),
}
ON_REDIS = {
    "limit": lambda client: client.rate_limit(name(), 100, 1).acquire(),
    "strict": strict,
    "eval": lambda client: client.atomic().eval([name()], "return redis.call('INCRBY', KEYS[1], ARGV[1])", [1]),
    "transaction": lambda client: client.atomic().transaction([name()], lambda tx: tx.get(name())),
}
FEATURES = ON_EVERY_BACKEND | SHARED | ON_REDIS | {"fenced": fenced}


def fork(work):
    """Runs `work` in a child, whose exit status is its result."""
    if child := os.fork():
        return child
    status = 255
    try:
        status = work() or 0
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(status)


def trial(url, options, feature, workers, pause):
    """Returns the number of workers, or 255 if one did not succeed."""
    signal.alarm(2 * HANG_LIMIT)
    if feature == "credentials":
        login, at, rest = url.partition("://")[2].rpartition("@")
        url = url.replace(login + at + rest, rest)
        options = options | {"credentials": lambda: tuple(login.split(":")) if login else ("default", "any")}
    connect = functools.cache(lambda: (quorlock.AsyncClient if feature == "asyncio" else quorlock.Client)(url.split(), server_timeout=10, **options))
    if feature != "client":
        connect()
    finished, (released, release) = [], os.pipe()
    thread = threading.Thread(target=lambda: finished.append(FEATURES[feature](connect())))

    def worker():
        # Until the forking is over, so that the workers do not slow it down.
        os.close(release)
        os.read(released, 1)
        signal.alarm(HANG_LIMIT)
        FEATURES[feature](connect())

    children = []
    thread.start()
    while not children or (len(children) < workers and thread.is_alive()):
        children.append(fork(worker))
        time.sleep(pause)
    thread.join()
    os.close(release)
    statuses = [os.waitpid(child, 0)[1] for child in children]
    if any(statuses) or not finished:
        print(f"{feature}: {sum(map(os.WIFSIGNALED, statuses))} of {len(statuses)} workers hung", file=sys.stderr, flush=True)
        return 255
    return len(children)


def main(url, options, workers, pauses, *features):
    warnings.simplefilter("ignore")
    if "fenced" in features:
        open_mysql(url).close()  # It imports modules, and a child would wait for an unfinished import.
    asyncio.new_event_loop().close()  # Python creates its first loop under a mutex that it does not renew in a child.
    total = 0
    for feature in features:
        for pause in json.loads(pauses):
            child = fork(functools.partial(trial, url, json.loads(options), feature, int(workers), pause))
            if not 0 < (count := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])) < 255:
                sys.exit(f"{feature} failed")
            total += count
    print(total)


if __name__ == "__main__":
    main(*sys.argv[1:])
