"""Count the sequential round trips of an uncontended acquire and release (a pair) on each backend.

    PYTHONPATH=FOLDER python3 bench/round_trips.py [--trace] [--json] [redis] [postgresql] [mariadb] [etcd] [zookeeper]

It measures the quorlock package that this Python imports, and starts its own servers (all by default). It needs only the standard
library, PostgreSQL, ZooKeeper, and the etcd and MariaDB that `make testbed` unpacks into target/programs. `--trace` prints the requests of
each round trip to stderr.

A proxy holds back all replies until every thread of the client and the server sleeps, and then delivers them together. Each delivery is one
round trip. Concurrent, pipelined and background requests therefore share a round trip, and the count does not depend on the machine's speed.
The TCP handshake is not counted. The first pair is that of a new process, on a name and a schema that already exist.
"""

import argparse
import contextlib
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.extend(str(Path(__file__).resolve().parents[1] / folder) for folder in ("tests", "tests/support"))

import stores
from proxy import HOST, Proxy

# The round trips that each protocol needs before the first request. Redis and etcd run without a password. PostgreSQL: the TLS request that
# the server declines, the startup message, and two for SCRAM. MariaDB: the greeting and the authentication. ZooKeeper: the handshake.
LOGIN = {"redis": 0, "postgresql": 4, "mariadb": 2, "etcd": 0, "zookeeper": 1}
RUNS, PAIRS = 3, 5
IDLE_POLLS = 3
TIMEOUT = 120
TESTBED = os.environ.get("QUORLOCK_TESTBED") or Path(__file__).resolve().parents[1] / "target/ci/quorlock-testbed"

CLIENT = """
import sys, quorlock
client = None
for line in sys.stdin:
    client = client or quorlock.Client(sys.argv[1], server_timeout=10)
    for name in line.split():
        client.acquire(name).release()
    print(flush=True)
"""


class Redis:
    """A Redis server of the testbed, with the interface of the servers in tests/support/stores.py."""

    def __init__(self) -> None:
        self.testbed = subprocess.Popen([TESTBED], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.url = self.ask("server")
        self.port = int(self.url.rpartition(":")[2])
        self.pid = int(json.loads(self.ask("cmd 0 INFO server")).partition("process_id:")[2].split()[0])

    def ask(self, command: str) -> str:
        assert self.testbed.stdout
        print(command, file=self.testbed.stdin, flush=True)
        status, _, answer = self.testbed.stdout.readline().strip().partition(" ")
        if status != "ok":
            raise RuntimeError(f"the testbed cannot run {command!r}: {answer}")
        return str(answer)

    def pids(self) -> list[int]:
        return [self.pid]

    def waiting(self, key: str) -> int:
        return int(self.ask(f"waiters 0 {key}"))

    def close(self) -> None:
        self.testbed.communicate()


class ZooKeeper(stores.ZooKeeper):
    """Keeps the nodes of unused locks, because a new client needs more round trips if it finds one."""

    PROPERTIES = [*stores.ZooKeeper.PROPERTIES, "-Dznode.container.checkIntervalMs=3600000"]


Server = Redis | stores.PostgreSQL | stores.MySQL | stores.Etcd | stores.ZooKeeper
SERVERS: dict[str, Callable[..., Server]] = {
    "redis": Redis,
    "postgresql": stores.PostgreSQL,
    "mariadb": stores.MySQL,
    "etcd": stores.Etcd,
    "zookeeper": ZooKeeper,
}


class TracingProxy(Proxy):
    def forward_request(self, client: socket.socket) -> None:
        with contextlib.suppress(ConnectionError):
            text = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in client.recv(300, socket.MSG_PEEK))
            print(f"    connection {client.fileno()}: {text}", file=sys.stderr)
        super().forward_request(client)

    def release(self, arrived_by: float) -> None:
        print("  replies delivered", file=sys.stderr)
        super().release(arrived_by)


def is_busy(pid: int) -> bool:
    """Return whether a thread of the process is running, or waiting for a core or the disk."""
    try:
        return any((thread / "stat").read_text().rpartition(") ")[2][0] in "RD" for thread in Path(f"/proc/{pid}/task").iterdir())
    except (FileNotFoundError, ProcessLookupError):
        return True  # A thread has just exited.


@contextlib.contextmanager
def new_client(server: Server, trace: bool) -> Iterator[Callable[[list[str]], float]]:
    """Start a client process. Yield a function that runs one pair per name and returns the round trips per pair."""

    def count(names: list[str]) -> float:
        assert client.stdin is not None and client.stdout is not None
        if trace:
            print("pairs on", *names, file=sys.stderr)
        print(*names, file=client.stdin, flush=True)
        round_trips, idle_polls, deadline = 0, 0, time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            traffic, finished = proxy.poll(0.001, client.stdout)
            if finished:
                if not client.stdout.readline():
                    raise RuntimeError("the client failed")
                return round_trips / len(names)
            if idle_polls >= IDLE_POLLS and not traffic:
                proxy.release(time.monotonic())
                round_trips += 1
            # A scan of the threads is not atomic, so several in a row must find them asleep.
            idle = proxy.replies and not traffic and not any(map(is_busy, [client.pid, *server.pids()]))
            idle_polls = idle_polls + 1 if idle else 0
        raise TimeoutError(f"the client did not finish in {TIMEOUT} s")

    with contextlib.closing((TracingProxy if trace else Proxy)(server.port)) as proxy:
        command = [sys.executable, "-B", "-c", CLIENT, server.url.replace(f"{HOST}:{server.port}", f"{HOST}:{proxy.port}")]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            try:
                yield count
            finally:
                client.kill()


def measure(backend: str, trace: bool) -> dict[str, float]:
    runs = []
    with contextlib.closing(SERVERS[backend]()) as server:
        # This client creates the schema and loads the scripts.
        subprocess.run([sys.executable, "-B", "-c", CLIENT, server.url], input=b"job\n", stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT)
        for run in range(RUNS):
            with new_client(server, trace and run == 0) as count:
                first = count(["job"])
                count(["job"])
                runs.append({"pair": count(["job"] * PAIRS), "new name": count([f"job-{run}-{n}" for n in range(PAIRS)]), "first pair": first})
    # Every delivery is counted, so an early one can only raise a count.
    return {**{case: min(run[case] for run in runs) for case in runs[0]}, "login": LOGIN[backend]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("backends", nargs="*", type=str.lower, metavar="BACKEND")
    parser.add_argument("--trace", action="store_true", help="print the requests of each round trip to stderr")
    parser.add_argument("--json", action="store_true", help="print JSON instead of a table")
    options = parser.parse_args()
    if unknown := [name for name in options.backends if name not in SERVERS]:
        parser.error(f"unknown backend {unknown[0]}; choose from {', '.join(SERVERS)}")
    results = {backend: measure(backend, options.trace) for backend in options.backends or SERVERS}
    if options.json:
        print(json.dumps(results))
        return
    print("| round trips | pair | pair on a new name | a new client's first pair | of which login |\n|---|---|---|---|---|")
    for backend, counts in results.items():
        print(f"| {backend} |", *(f"{count:g} |" for count in counts.values()))


if __name__ == "__main__":
    main()
