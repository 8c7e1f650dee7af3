"""The tests' side of peer.py: a process of one version, and its clients."""

import itertools
import json
import subprocess
import sys
import threading
from concurrent.futures import Future
from pathlib import Path

from bed import ROOT
from compatibility.releases import LAST_RELEASE
from programs import eventually

PYTHONS = {"released": ROOT / "target/releases" / LAST_RELEASE / "venv/bin/python", "current": Path(sys.executable)}
HANG_LIMIT = 60
NUMBERS = itertools.count()


class PeerError(Exception):
    """An expression has raised an exception. The message is its traceback."""


class Peer:
    """A running peer.py."""

    def __init__(self, version):
        assert PYTHONS[version].exists(), "the last release is not installed: run `make last-release`"
        command = [PYTHONS[version], "-I", Path(__file__).with_name("peer.py")]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.replies = {}
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for number, value, error in map(json.loads, self.process.stdout):
            reply = self.replies.pop(number)
            reply.set_exception(PeerError(error)) if error else reply.set_result(value)

    def submit(self, scope, expression, **variables):
        number, reply = next(NUMBERS), Future()
        self.replies[number] = reply
        print(json.dumps([number, scope, expression, variables]), file=self.process.stdin)
        return reply

    def close(self):
        self.process.stdin.close()
        self.process.wait()


class User:
    """A client in a peer. Calling it evaluates an expression there, with the variables `client` and `name`."""

    def __init__(self, peer, name, urls, options):
        self.peer, self.scope, self.holds = peer, next(NUMBERS), []
        self("(client := Client(urls, **options))", name=name, urls=urls, options=options)

    def submit(self, expression, **variables):
        return self.peer.submit(self.scope, expression, **variables)

    def __call__(self, expression, **variables):
        return self.submit(expression, **variables).result(HANG_LIMIT)

    def start(self, kind, wait=HANG_LIMIT):
        self.holds.append(Hold(self, kind, wait))
        return self.holds[-1]

    def acquire(self, kind):
        hold = self.start(kind)
        assert hold.fence(), f"{kind} stayed busy"
        return hold

    def is_excluded(self, kind):
        """Makes one attempt."""
        hold = self.start(kind, wait=0)
        fence = hold.fence()
        hold.release()
        return fence is None

    def enqueue(self, kind):
        """Starts to acquire, and returns once the server has one more waiter."""
        before, hold = self.waiters(), self.start(kind)
        eventually(lambda: self.waiters() > before or not hold.is_waiting())
        assert hold.is_waiting(), f"{kind} did not wait, and got {hold.fence()}"
        return hold

    def waiters(self):
        return self("sum(client.status(each).waiters for each in both_names(name))")

    def close(self):
        for hold in self.holds:
            self(f"{hold.variable}.released.set()")
        self("client.close()")


class Hold:
    """A `Hold` of peer.py."""

    def __init__(self, user, kind, wait):
        self.user, self.variable = user, f"hold_{next(NUMBERS)}"
        user(f"({self.variable} := Hold(client, {kind!r}, name, {wait}))")

    def fence(self):
        """Waits for the grant."""
        return self.user(f"{self.variable}.fence.result()")

    def is_waiting(self):
        return not self.user(f"{self.variable}.fence.done()")

    def release(self):
        self.user(f"{self.variable}.release()")
