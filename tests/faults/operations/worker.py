"""An application at one distance from the servers. Its clients have default options, apart from where they find the password.

    worker.py URLS PASSWORD_FILE

Each line of input is a JSON array: a method of `Worker` and its arguments. It runs on a thread of its own. Each line of output is a JSON
object with a `kind` and a `time` of the monotonic clock, which all processes share.
"""

import ctypes
import json
import os
import sys
import threading
import time
from pathlib import Path

import quorlock

WORK, PAUSE = 0.05, 0.2


class Worker:
    def __init__(self, urls, password_file):
        self.urls, self.password_file = urls, password_file
        self.clients, self.output = {}, threading.Lock()
        self.releasing, self.stopping = threading.Event(), threading.Event()

    def report(self, kind, **fields):
        with self.output:
            print(json.dumps({"kind": kind, "time": time.monotonic(), **fields}), flush=True)

    def client(self, role):
        if role not in self.clients:
            self.clients[role] = quorlock.Client(self.urls, password_file=self.password_file)
        return self.clients[role]

    def acquire(self, role, name, **options):
        """Retries after an error, as an application would. Returns None if the worker stops first."""
        while not self.stopping.is_set():
            try:
                return self.client(role).acquire(name, wait=30, **options)
            except quorlock.QuorlockError as error:
                self.report("error", role=role, name=name, type=type(error).__name__, message=str(error))
                self.stopping.wait(PAUSE)
        return None

    def use(self, role, lease, until):
        """Relies on the lease until `until()` returns true, or it is lost. The clock is read before `held`, so `last` is never too late."""
        first = last = time.monotonic()
        deadline, is_done = first + lease.remaining, False
        self.report("granted", role=role, name=lease.name, fence=lease.fence, deadline=deadline)
        while (now := time.monotonic()) and lease.held:
            last = now
            if is_done:
                break
            if now + lease.remaining > deadline + 1:
                deadline = now + lease.remaining
                self.report("renewed", role=role, name=lease.name, deadline=deadline)
            is_done = until()
        self.report("held", role=role, name=lease.name, fence=lease.fence, first=first, last=last, lost=lease.lost_reason)
        if role == "limited":
            # Only `max_hold` is to free this lock.
            self.stopping.wait()
        try:
            lease.release()
        except quorlock.QuorlockError as error:
            self.report("error", role=role, name=lease.name, type=type(error).__name__, message=str(error))

    def connect(self, *roles):
        for role in roles:
            while any(status.error for status in self.client(role).ping(10)):
                time.sleep(PAUSE)
        self.report("connected")

    def hold(self, role, name, options):
        if lease := self.acquire(role, name, **options):
            self.use(role, lease, lambda: self.releasing.wait(WORK))

    def release(self):
        self.releasing.set()

    def take_once(self, role, name):
        if lease := self.acquire(role, name):
            self.use(role, lease, lambda: True)

    def contend(self, role, name):
        while lease := self.acquire(role, name):
            self.use(role, lease, lambda: not time.sleep(WORK))
            self.stopping.wait(PAUSE)

    def sell(self, role: str, key: str) -> None:
        """Keeps raising a counter that nobody else changes."""
        while not self.stopping.wait(2 * PAUSE):
            try:
                self.report("sale", key=key, total=self.client(role).atomic().increment_if_at_most(key, 1, 10**9, start=0, ttl=3600))
            except quorlock.QuorlockError as error:
                self.report("sale", key=key, outcome=error.outcome, message=str(error))

    def watch_connections(self):
        attempts = ctypes.c_long.in_dll(ctypes.CDLL(None), "connection_attempts")
        while not self.stopping.wait(1):
            self.report("connections", attempts=attempts.value, open=open_connections())


def open_connections():
    """Counts this process's TCP sockets."""
    count = 0
    for descriptor in Path("/proc/self/fd").iterdir():
        try:
            count += os.getxattr(descriptor, "system.sockprotoname").startswith(b"TCP")
        except OSError:
            continue
    return count


def serve(worker):
    threads = []
    for method, *arguments in map(json.loads, sys.stdin):
        threads.append(threading.Thread(target=getattr(worker, method), args=arguments))
        threads[-1].start()
    worker.stopping.set()
    for thread in threads:
        thread.join()
    for client in worker.clients.values():
        client.close()
    deadline = time.monotonic() + 10
    while open_connections() and time.monotonic() < deadline:
        time.sleep(WORK)
    worker.report("closed", open=open_connections())


if __name__ == "__main__":
    serve(Worker(json.loads(sys.argv[1]), sys.argv[2]))
