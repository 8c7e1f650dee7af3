"""Count the sequential round trips of an uncontended acquire and release (a pair), a handoff and `quorlock status` on each backend.

    PYTHONPATH=FOLDER python3 bench/round_trips.py [--trace] [--json] [redis] [postgresql] [mariadb] [etcd] [zookeeper]

It measures the quorlock package that this Python imports, and starts its own servers (all by default). It needs only the standard
library, PostgreSQL, ZooKeeper, and the etcd and MariaDB that `make testbed` unpacks into target/programs. `--trace` prints the requests of
each round trip to stderr.

A proxy holds back all replies until every thread of the client and the server sleeps, and then delivers them together. Each delivery is one
round trip. Concurrent, pipelined and background requests therefore share a round trip, and the count does not depend on the machine's speed.
The TCP handshake is not counted. The first pair is that of a new process, on a name and a schema that already exist. A handoff is the average from
one grant to the next, while 16 callers in four clients, or in one, take turns without holding the lock for any time.
"""

import argparse
import contextlib
import json
import os
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/testbed"))

import stores
from proxy import HOST, Proxy

# The round trips that each protocol needs before the first request. Redis and etcd run without a password. PostgreSQL: the TLS request that
# the server declines, the startup message, and two for SCRAM. MariaDB: the greeting and the authentication. ZooKeeper: the handshake.
LOGIN = {"redis": 0, "postgresql": 4, "mariadb": 2, "etcd": 0, "zookeeper": 1}
RUNS, PAIRS, HANDOFFS, LISTED_LOCKS = 3, 5, 32, 300
IDLE_POLLS = 3
TIMEOUT = 120
TESTBED = os.environ.get("QUORLOCK_TESTBED") or Path(__file__).resolve().parents[1] / "target/ci/quorlock-testbed"

PAIR = """
import sys, quorlock
client = None
for line in sys.stdin:
    client = client or quorlock.Client(sys.argv[1], server_timeout=10)
    for name in line.split():
        client.acquire(name).release()
    print(flush=True)
"""
HANDOFF = """
import asyncio, itertools, random, sys, quorlock
count, handoffs = map(int, input().split())
clients, grants = [quorlock.AsyncClient(sys.argv[1], server_timeout=10) for _ in range(count)], itertools.count(1)
async def take_turns(client, place):
    await asyncio.sleep(place / 20)
    while True:
        async with client.lock(f"handoff-{count}"):
            if next(grants) % handoffs == 0:
                print(flush=True)
async def main():
    async with clients[0].lock(f"handoff-{count}"):
        callers = [asyncio.create_task(take_turns(clients[n % count], place)) for place, n in enumerate(random.Random(5).sample(range(16), 16))]
        await asyncio.sleep(1)
    await asyncio.gather(*callers)
asyncio.run(main())
"""
STATUS = """
import os, sys, tempfile, quorlock.__main__
input()
sys.argv[1:] = ["status", "--url", sys.argv[1]]
stdout, stderr, output = os.dup(1), os.dup(2), tempfile.TemporaryFile()
for descriptor in (1, 2):
    os.dup2(output.fileno(), descriptor)
if quorlock.__main__.main():
    output.seek(0)
    os.write(stderr, output.readlines()[-1])
else:
    os.write(stdout, b"\\n")
"""
HOLDER = """
import asyncio, sys, quorlock
async def main():
    # One ZooKeeper session can hold only about 6,000 locks.
    clients, names = [quorlock.AsyncClient(sys.argv[1], ttl=3600, server_timeout=30) for _ in range(4)], iter(range(int(sys.argv[2])))
    async def hold(client):
        return [await client.acquire(f"orders/{name}") for name in names]
    leases = await asyncio.gather(*map(hold, clients * 4))
    print(flush=True)
    await asyncio.to_thread(sys.stdin.read)
asyncio.run(main())
"""


class Redis:
    """A Redis server of the testbed, with the interface of the servers in tests/testbed/stores.py."""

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


def url_at(server: Server, port: int) -> str:
    return str(server.url.replace(f"{HOST}:{server.port}", f"{HOST}:{port}"))


class Client:
    """A Python process that reaches the server through a proxy. It runs `program` with the URL as its argument."""

    def __init__(self, server: Server, program: str, trace: bool) -> None:
        self.server, self.trace = server, trace
        self.proxy = (TracingProxy if trace else Proxy)(server.port)
        command = [sys.executable, "-B", "-c", program, url_at(server, self.proxy.port)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, *words: str, counted: bool = True) -> int:
        """Send a line, and return the round trips until the process prints one. Unless they are `counted`, no reply is held back."""
        assert self.process.stdout is not None
        if self.trace:
            print("input:", *words, file=sys.stderr)
        print(*words, file=self.process.stdin, flush=True)
        round_trips, idle_polls, deadline = 0, 0, time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            traffic, finished = self.proxy.poll(0.001, self.process.stdout)
            if finished:
                if not self.process.stdout.readline():
                    raise RuntimeError("the client failed")
                return round_trips
            if (idle_polls >= IDLE_POLLS and not traffic) or (self.proxy.replies and not counted):
                self.proxy.release(time.monotonic())
                round_trips += 1
            # A scan of the threads is not atomic, so several in a row must find them asleep.
            idle = self.proxy.replies and not traffic and not any(map(is_busy, [self.process.pid, *self.server.pids()]))
            idle_polls = idle_polls + 1 if idle else 0
        raise TimeoutError(f"the client did not finish in {TIMEOUT} s")

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
        self.proxy.close()


@contextlib.contextmanager
def holding(server: Server, locks: int) -> Iterator[None]:
    """Hold this many locks in another process. They are left to expire."""
    with subprocess.Popen([sys.executable, "-B", "-c", HOLDER, server.url, str(locks)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout is not None
            if not holder.stdout.readline():
                raise RuntimeError("the holder failed")
            yield
        finally:
            holder.kill()


def count_pairs(server: Server, trace: bool) -> dict[str, float]:
    runs = []
    for run in range(RUNS):
        with contextlib.closing(Client(server, PAIR, trace and run == 0)) as client:
            first = client.run("job")
            client.run("job")
            same, new = client.run(*["job"] * PAIRS), client.run(*(f"job-{run}-{n}" for n in range(PAIRS)))
            runs.append({"pair": same / PAIRS, "new name": new / PAIRS, "first pair": first})
    # Every delivery is counted, so an early one can only raise a count.
    return {case: min(run[case] for run in runs) for case in runs[0]}


def count_handoff(server: Server, clients: int, trace: bool) -> float:
    with contextlib.closing(Client(server, HANDOFF, trace)) as client:
        client.run(str(clients), str(HANDOFFS), counted=False)
        return statistics.median(client.run() for _ in range(RUNS)) / HANDOFFS


def count_status(server: Server, trace: bool) -> int:
    counts = []
    with holding(server, LISTED_LOCKS):
        for run in range(RUNS):
            # The command's timeout is fixed, and can expire while the proxy waits for a busy machine.
            with contextlib.closing(Client(server, STATUS, trace and run == 0)) as client, contextlib.suppress(RuntimeError):
                counts.append(client.run("status"))
    if not counts:
        raise RuntimeError("quorlock status failed in every run")
    return min(counts)


@contextlib.contextmanager
def prepared(backend: str) -> Iterator[Server]:
    with contextlib.closing(SERVERS[backend]()) as server:
        # This client creates the schema and loads the scripts.
        subprocess.run([sys.executable, "-B", "-c", PAIR, server.url], input=b"job\n", stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT)
        yield server


def measure(backend: str, trace: bool) -> dict[str, float]:
    with prepared(backend) as server:
        pairs = count_pairs(server, trace)
        handoffs = {"handoff": count_handoff(server, 4, trace), "local handoff": count_handoff(server, 1, trace)}
    # The handoffs leave holders and waiters behind, which would add to the round trips of `status` until they expire.
    with prepared(backend) as server:
        return {**pairs, "login": LOGIN[backend], **handoffs, "status": count_status(server, trace)}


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
    print("| round trips | pair | pair on a new name | a new client's first pair | of which login |", end=" ")
    print(f"handoff | within one client | status of {LISTED_LOCKS} locks |\n|---|---|---|---|---|---|---|---|")
    for backend, counts in results.items():
        print(f"| {backend} |", *(f"{round(count, 1):g} |" for count in counts.values()))


if __name__ == "__main__":
    main()
