"""A program with one version of quorlock, which evaluates the expressions that the tests send. Both versions run this file.

A request is the JSON line `[ID, SCOPE, EXPRESSION, VARIABLES]`, and its reply `[ID, VALUE, ERROR]`. Each request has its own thread.
An expression sees the names of this module, and the variables of all requests in its scope.
"""

import contextlib
import json
import os
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import quorlock
import redis
from quorlock.compat import redis_lock


class Client(quorlock.Client):
    """Remembers its settings, for the command and the drop-in."""

    def __init__(self, urls, **options):
        super().__init__(urls, **options)
        self.urls, self.options = urls, options


class Unfinished(Exception):
    """Ends a run-once job without a result, so that the next caller runs it again."""


def both_names(name):
    """The names of a multi-lock. It may wait for either."""
    return [name, f"{name}-second"]


def leased(create):
    def hold(client, name, wait, body):
        with create(client, name, wait) as lease:
            body(lease.fence)

    return hold


def run_once(client, name, wait, body):
    def fail(lease):
        body(lease.fence)
        raise Unfinished

    with contextlib.suppress(Unfinished):
        client.run_once(name, keep=600, wait=wait).run(fail)


def scheduled(client, name, wait, body):
    job = client.scheduled(name, every=86400, overlap="wait", wait=wait).at(time.time() // 86400 * 86400)
    job.again().run(lambda run: body(run.fence))


def command(client, name, wait, body, flags=()):
    flags = [*flags, f"--wait={wait}s", f"--key-prefix={client.options['prefix']}", *["--exact-keys"] * client.options["exact_keys"]]
    words = [Path(sys.executable).parent / "quorlock", "run", name, *flags, "--", "sh", "-c", "echo $QUORLOCK_FENCE; cat"]
    env = os.environ | {"QUORLOCK_URL": ",".join(client.urls)}
    with subprocess.Popen(words, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as job:
        if fence := job.stdout.readline():
            body(int(fence))
    assert job.returncode == (0 if fence else os.EX_TEMPFAIL), f"quorlock run exited with {job.returncode}"


def redis_py(url):
    parts = urlsplit(url)
    if "sentinel" in parts.scheme:
        return redis.Sentinel([(parts.hostname, parts.port)]).master_for(parts.path.split("/")[1])
    server = redis.Redis.from_url(url)
    return redis.RedisCluster.from_url(url) if server.info("cluster")["cluster_enabled"] else server


def drop_in(client, name, wait, body):
    with redis_py(client.urls[0]) as server:
        lock = redis_lock.Lock(server, name, timeout=600, blocking_timeout=wait)
        if lock.acquire():
            body(lock.fence)
            lock.release()


LEASES = {
    "lock": lambda client, name, wait: client.acquire(name, wait=wait),
    "multi_lock": lambda client, name, wait: client.lock_all(both_names(name), wait=wait).acquire(),
    "read": lambda client, name, wait: client.rw_lock(name).read(wait=wait).acquire(),
    "write": lambda client, name, wait: client.rw_lock(name).write(wait=wait).acquire(),
    "only_permit": lambda client, name, wait: client.semaphore(name, 1, wait=wait).acquire(),
    "one_of_three_permits": lambda client, name, wait: client.semaphore(name, 3, wait=wait).acquire(),
    "two_of_three_permits": lambda client, name, wait: client.semaphore(name, 3, n=2, wait=wait).acquire(),
    "leader": lambda client, name, wait: client.election(name, wait=wait).campaign(),
}
# Each calls `body(fence)` while it holds `name`. If that is still busy after `wait` seconds, it returns or raises LockBusyError.
PRIMITIVES = {kind: leased(create) for kind, create in LEASES.items()} | {
    "run_once": run_once,
    "scheduled": scheduled,
    "job": command,
    "shared_job": partial(command, flags=["--shared"]),
    "permit_job": partial(command, flags=["--permits=2"]),
    "drop_in": drop_in,
}


class Hold:
    """Acquires a primitive in a thread of its own, and keeps it until `release`. The result of `fence` is None if it stayed busy."""

    def __init__(self, client, kind, name, wait):
        self.fence, self.released = Future(), threading.Event()
        self.ended = ThreadPoolExecutor(1).submit(self.run, PRIMITIVES[kind], client, name, wait)

    def run(self, primitive, *arguments):
        try:
            with contextlib.suppress(quorlock.LockBusyError):
                primitive(*arguments, self.keep)
        except Exception as error:
            if not self.fence.done():
                self.fence.set_exception(error)
            raise
        if not self.fence.done():
            self.fence.set_result(None)

    def keep(self, fence):
        self.fence.set_result(fence)
        self.released.wait()

    def release(self):
        self.released.set()
        self.ended.result()


def contend(client, kind, name, rounds, log):
    """Appends `enter FENCE` and `leave FENCE` to the file `log` for each grant."""
    with open(log, "ab", buffering=0) as file:

        def work(fence):
            file.write(b"enter %d\n" % fence)
            time.sleep(0.001)
            file.write(b"leave %d\n" % fence)

        for _ in range(rounds):
            PRIMITIVES[kind](client, name, 60, work)


def main():
    scopes, output = {}, threading.Lock()

    def answer(number, expression, variables):
        try:
            reply = json.dumps([number, eval(expression, variables), None], default=repr)
        except Exception:
            reply = json.dumps([number, None, traceback.format_exc()])
        with output:
            print(reply, flush=True)

    for line in sys.stdin:
        number, scope, expression, variables = json.loads(line)
        scopes.setdefault(scope, dict(globals())).update(variables)
        threading.Thread(target=answer, args=(number, expression, scopes[scope])).start()
    # After a failed test, some threads still hold a lock.
    os._exit(0)


if __name__ == "__main__":
    main()
