"""The processes of the kill run: servers and workers. None outlives it, whatever ends it."""

import json
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TextIO

import stores
from judge import Event, Failure

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PATIENCE = 60.0
"""For what must happen at all: processes that start, or end."""


def spawn(command: list[str], **options: Any) -> subprocess.Popen[str]:
    """The kernel ends it when this program ends."""
    return subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *command], stdout=subprocess.PIPE, text=True, **options)


class Servers:
    """The lock's redis-servers, with a record of what they do, and last the store's, all by quorlock-testbed."""

    def __init__(self, n: int) -> None:
        testbed = os.environ.get("QUORLOCK_TESTBED", ROOT / "target/ci/quorlock-testbed")
        self._bed = spawn([str(testbed)], stdin=subprocess.PIPE, bufsize=1)
        *self.lock, self.store = self._start(n)
        self.count = n
        """How many there are."""
        self.frozen: int | None = None
        """The lock's server that is stopped: never more than one."""
        self.store_cmd("FUNCTION", "LOAD", (HERE / "store.lua").read_text())
        self._own: list[set[int]] = []
        self.monitors: list[list[str]] = []
        """What the clients of each, and their scripts, have done, with the server's time."""
        self._begin()

    def _start(self, n: int) -> list[str]:
        """The URLs for the workers, and the store's."""
        return self._ask(f"servers {n + 1}").split()

    def _begin(self) -> None:
        for server in range(self.count):
            self._watch(server)

    def _watch(self, server: int) -> None:
        watch = socket.create_connection(("127.0.0.1", port_of(self.lock[server])))
        lines = watch.makefile(errors="replace", newline="\r\n")
        watch.sendall(b"CLIENT ID\r\nMONITOR\r\n")
        self._own.append({int(lines.readline()[1:]), self.cmd(server, "CLIENT", "ID")})
        if lines.readline() != "+OK\r\n":
            raise Failure("the server refuses MONITOR")
        monitor: list[str] = []
        self.monitors.append(monitor)
        threading.Thread(target=record, args=[lines, monitor], daemon=True).start()

    def complete_records(self) -> None:
        """Returns when the records have all that has happened before."""
        deadline = time.monotonic() + PATIENCE
        for server, monitor in enumerate(self.monitors):
            self.cmd(server, "ECHO", "the end of the record")
            while not any("the end of the record" in line for line in monitor[-1000:]):
                if time.monotonic() > deadline:
                    raise Failure("a server's record has broken off")
                time.sleep(0.01)

    def freeze(self, server: int) -> None:
        self._ask(f"freeze {server}")
        self.frozen = server

    def thaw(self) -> None:
        if self.frozen is not None:
            self._ask(f"thaw {self.frozen}")
            self.frozen = None

    def _ask(self, line: str) -> str:
        assert self._bed.stdin and self._bed.stdout
        self._bed.stdin.write(line + "\n")
        status, _, answer = self._bed.stdout.readline().rstrip("\n").partition(" ")
        if status != "ok":
            raise Failure(f"{line}: {answer}")
        return answer

    def cmd(self, server: int, *words: object) -> Any:
        """The reply of a Redis command."""
        return json.loads(self._ask(f"cmd {server} {' '.join(json.dumps(str(word)) for word in words)}"))

    def store_cmd(self, *words: object) -> Any:
        return self.cmd(self.count, *words)

    def journal(self) -> list[str]:
        """What the store has accepted and refused so far."""
        return [str(line) for line in self.store_cmd("LRANGE", "journal", 0, -1)]

    def connections(self, server: int) -> list[int]:
        """Of one of the lock's servers, without those of this program."""
        lines = str(self.cmd(server, "CLIENT", "LIST")).splitlines()
        numbers = (int(line.split()[0].removeprefix("id=")) for line in lines)
        return [number for number in numbers if number not in self._own[server]]

    def close(self) -> None:
        self._bed.communicate(timeout=PATIENCE)


class Stored(Servers):
    """The lock is in PostgreSQL, in MariaDB, or in an etcd or a ZooKeeper of three."""

    def __init__(self, kind: str) -> None:
        super().__init__(0)
        self.kind = kind
        self.has_leader = kind in ("etcd", "zookeeper")
        options = ["tickTime=500"] if kind == "zookeeper" else []
        self.keeper = stores.KINDS[kind](*options, members=3) if self.has_leader else stores.KINDS[kind]()
        self.lock = [self.keeper.url]

    def crash(self) -> None:
        """Of etcd and ZooKeeper the leader, which stays away until the next time."""
        if self.has_leader:
            self.keeper.start()
            self.keeper.kill(self.keeper.leader())
        else:
            self.keeper.kill()
            self.keeper.start()

    def freeze_leader(self) -> None:
        """Freezes ZooKeeper's leader until the others have elected a new one."""
        self.keeper.start()
        old = self.keeper.leader()
        stores.freeze(self.keeper.members[old].pid)
        while not any(self.keeper.mode(member) == "leader" for member in self.keeper.members if member != old):
            time.sleep(0.1)
        self.keeper.thaw()

    def left(self, key: str) -> list[str]:
        """The key, if somebody still holds it when all have ended, and etcd has let their leases run out."""
        deadline = time.monotonic() + PATIENCE
        while self.keeper.left(key) and time.monotonic() < deadline:
            time.sleep(0.2)
        return [key for _ in self.keeper.left(key)]

    def close(self) -> None:
        self.keeper.close()
        super().close()


class Cluster(Servers):
    """Three primaries with a replica each. The workers know one of them. Who has the lock changes, so there is no record of it."""

    def __init__(self) -> None:
        self.killed: int | None = None
        self._successor = ""
        super().__init__(6)

    def _start(self, n: int) -> list[str]:
        return [self._ask("cluster 3 replicas=1"), self._ask("server")]

    def _begin(self) -> None:
        self._own = [{self.cmd(server, "CLIENT", "ID")} for server in range(self.count)]

    def connections(self, server: int) -> list[int]:
        return [] if server == self.killed else super().connections(server)

    def owner(self, name: str) -> int:
        return int(self._ask(f"owner {name}"))

    def move(self, name: str) -> None:
        """Another primary has its slot from here on."""
        self._until("its slot moves", lambda: self._done(f"move {name}"))

    def fail_over(self, name: str) -> None:
        """The owner and its replica change places, as planned."""
        self._until("they change places", lambda: self._done(f"failover {name}"))

    def _done(self, line: str) -> bool:
        """On a loaded machine a replica may take a place by itself, and come between."""
        try:
            self._ask(line)
        except Failure:
            return False
        return True

    def kill_owner(self, name: str) -> None:
        """Its replica takes its place."""
        self.killed = self.owner(name)
        self._ask(f"kill {self.killed}")
        self._until("a replica takes the place of a primary that was killed", lambda: self.owner(name) != self.killed)
        self._successor = self.cmd(self.owner(name), "CLUSTER", "MYID")

    def revive(self) -> None:
        """The one that was killed comes back, as the replica of its successor. By itself it may follow a primary that was given one of
        its slots meanwhile, and the successor could not be replaced."""
        if self.killed is not None:
            back = self.killed
            self._ask(f"start-with-data {back}")
            self._own[back] = {self.cmd(back, "CLIENT", "ID")}
            self._until("it is a replica", lambda: "slave" in self.cmd(back, "ROLE"))
            self._until("it follows its successor", lambda: self._done(f"cmd {back} CLUSTER REPLICATE {self._successor}"))
            self._until("it has a copy", lambda: "connected" in self.cmd(back, "ROLE"))
            self.killed = None

    def _until(self, what: str, happens: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not happens():
            if time.monotonic() > deadline:
                nodes = self.cmd(1 if self.killed == 0 else 0, "CLUSTER", "NODES")
                raise Failure(f"not within {PATIENCE:g} s: {what}\n{nodes}")
            time.sleep(0.01)


def record(lines: TextIO, into: list[str]) -> None:
    for line in lines:
        into.append(line)


def port_of(url: str) -> int:
    return int(url.rpartition(":")[2])


class Clock:
    """Notes when this machine's clock is set forward, as after a pause of a virtual one: time that never was, in which
    all leases end by the servers' clock."""

    def __init__(self) -> None:
        self.steps: list[tuple[float, float, float]] = []
        """From where, to where, and by how much: time had gone on a bit before it was seen."""
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        wall, steady = time.time(), time.monotonic()
        while True:
            time.sleep(0.01)
            before, wall, steady_before, steady = wall, time.time(), steady, time.monotonic()
            step = wall - before - (steady - steady_before)
            if step > 0.05:
                self.steps.append((before, wall, step))

    def set_forward(self, begin: float, end: float) -> float:
        """By how much of the time between the two."""
        return sum(step for before, after, step in self.steps if before < end and begin < after)


class Worker:
    """One process, and what it told and suffered."""

    def __init__(self, name: str, command: list[str], stderr: TextIO) -> None:
        self.name = name
        self.language = name.split("-")[0]
        self.events: list[Event] = []
        self._process = spawn(command, stderr=stderr)
        self._listener = threading.Thread(target=self._listen, daemon=True)
        self._listener.start()

    def _listen(self) -> None:
        assert self._process.stdout
        for line in self._process.stdout:
            # A worker that is killed may leave half a line.
            if line.endswith("\n"):
                word, t, *detail = line.split()
                self.events.append(Event(float(t), word, " ".join(detail)))

    def _note(self, word: str) -> None:
        self.events.append(Event(time.time(), word, ""))

    @property
    def told(self) -> str:
        """The last word; "" before the first, which says that it is at work."""
        return self.events[-1].word if self.events else ""

    @property
    def status(self) -> int | None:
        return self._process.poll()

    # A worker counts as one that waits only where it certainly runs: noted before a signal that ends that, after one
    # that begins it.

    def kill(self) -> None:
        self._note("killed")
        self._process.kill()
        self._process.wait()
        self._listener.join()

    def stop(self) -> None:
        self._note("stopped")
        self._process.send_signal(signal.SIGSTOP)

    def go_on(self) -> None:
        self._process.send_signal(signal.SIGCONT)
        self._note("continued")

    def end(self) -> None:
        self._process.send_signal(signal.SIGTERM)

    def ended(self, deadline: float) -> int:
        """Its exit status."""
        try:
            status = self._process.wait(max(deadline - time.monotonic(), 0))
        except subprocess.TimeoutExpired:
            raise Failure(f"{self.name} does not end after SIGTERM; it told {self.told} last") from None
        self._listener.join()
        return status
