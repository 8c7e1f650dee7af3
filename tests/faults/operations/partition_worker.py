"""An application on one side of a partition. It is controlled like worker.py, and also reports each attempt to acquire a lock.

    partition_worker.py OPTIONS
"""

import contextlib
import json
import subprocess
import sys
import time
from pathlib import Path

import quorlock
from worker import PAUSE, WORK, Worker, serve

PROBE_INTERVAL = 1
COMMAND_OUTCOMES = {0: "granted", 69: "UnavailableError", 75: "LockBusyError"}
"""By the exit status of `quorlock run`."""


class PartitionWorker(Worker):
    def __init__(self, options):
        super().__init__(None, None)
        self.options, self.leases = options, {}

    def add_client(self, role, url):
        self.clients[role] = quorlock.Client(url, **self.options)

    def attempt(self, role, name, **options):
        asked, lease = time.monotonic(), None
        try:
            lease = self.clients[role].acquire(name, **options)
            outcome = {"outcome": "granted", "fence": lease.fence}
        except quorlock.QuorlockError as error:
            outcome = {"outcome": type(error).__name__, "message": str(error)}
        self.report("attempt", role=role, name=name, asked=asked, **outcome)
        return lease

    def acquire(self, role, name, **options):
        while not self.stopping.is_set():
            if lease := self.attempt(role, name, wait=3, **options):
                return lease
            self.stopping.wait(PAUSE)
        return None

    def keep(self, role, lease):
        if lease:
            self.leases[lease.name] = lease
            self.use(role, lease, lambda: self.stopping.wait(2 * WORK))

    def hold(self, role, name, options):
        self.keep(role, self.acquire(role, name, **options))

    def hold_if_free(self, role, name, options):
        self.keep(role, self.attempt(role, name, wait=0, **options))

    def extend(self, name, ttl):
        with contextlib.suppress(quorlock.UnavailableError, quorlock.LockLostError):
            self.leases[name].extend(ttl)

    def contend(self, role, name, options):
        while lease := self.acquire(role, name, **options):
            self.use(role, lease, lambda: not time.sleep(WORK))
            self.stopping.wait(2 * PAUSE)

    def probe(self, role, url, prefix):
        """Starts a client, which then keeps making single attempts on locks that nobody else uses."""
        self.add_client(role, url)
        self.report("started", role=role)
        while not self.stopping.wait(PROBE_INTERVAL):
            if lease := self.attempt(role, f"{prefix}/{time.monotonic()}", wait=0):
                with contextlib.suppress(quorlock.UnavailableError, quorlock.LockLostError):
                    lease.release()

    def call_once(self, role, url, name):
        """The first call of a new client is a single attempt."""
        self.add_client(role, url)
        if lease := self.attempt(role, name, wait=0):
            self.use(role, lease, lambda: not time.sleep(PAUSE))
        self.clients.pop(role).close()

    def run_command(self, role, url, name):
        flags = [f"--{option.replace('_', '-')}={value}" for option, value in self.options.items()]
        command = [Path(sys.executable).with_name("quorlock"), "run", name, f"--url={url}", *flags, "--", "printenv", "QUORLOCK_FENCE"]
        asked, done = time.monotonic(), subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        fence = {"fence": int(done.stdout)} if done.stdout else {}
        outcome = COMMAND_OUTCOMES.get(done.returncode, f"status {done.returncode}")
        self.report("attempt", role=role, name=name, asked=asked, outcome=outcome, message=done.stderr, **fence)


if __name__ == "__main__":
    serve(PartitionWorker(json.loads(sys.argv[1])))
