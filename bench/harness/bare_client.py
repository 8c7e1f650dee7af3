"""The most pairs per second that a server manages with one script for each call: a worker's commands, replayed by a client that does nothing else."""
import socket
import time

from . import commands
from .options import TTL
from .servers import Monitor, Server
from .worker import Hung, Worker

# While the server runs one batch, the other is on its way.
BATCHES = 2


def encode(words: list[str]) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in map(str.encode, words))


def record(worker: Worker, server: Server, tasks: int) -> list[list[bytes]]:
    """Return the acquire and the release of one pair on each of `tasks` locks."""
    monitor = Monitor(server)
    # Concurrent calls would share their scripts.
    for lock in range(tasks):
        worker.ask(cmd="pairs", n=1, tasks=1, key=f"m1c:{lock}", ttl_ms=TTL)
    by_lock: dict[str, list[bytes]] = {}
    for _, in_script, words in commands.parse(monitor.end()):
        if not in_script and words[0].lower() == "evalsha":
            by_lock.setdefault(words[3], []).append(encode(words))
    # A worker that timed out has sent more.
    pairs = [calls for calls in by_lock.values() if len(calls) == 2]
    if len(pairs) < BATCHES:
        raise Hung("MONITOR showed no pairs of two scripts")
    return pairs


def pairs_per_second(server: Server, pairs: list[list[bytes]], repeats: int) -> float:
    """Run each pair `repeats` times, with one request in flight for each lock."""
    size = len(pairs) // BATCHES
    cycle = [b"".join(pair[step] for pair in pairs[batch * size:][:size]) for step in (0, 1) for batch in range(BATCHES)]
    with socket.create_connection(("127.0.0.1", server.port), timeout=10) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        chunks, pending, started = [], 0, time.perf_counter()

        def receive(until: int) -> None:
            nonlocal pending
            while pending > until:
                if not (chunk := connection.recv(1 << 16)):
                    raise Hung("the server closed the connection")
                chunks.append(chunk)
                pending -= chunk.count(b"\n")

        for batch in cycle * repeats:
            receive(until=size * (BATCHES - 1))
            connection.sendall(batch)
            pending += size
        receive(until=0)
        seconds = time.perf_counter() - started
    # A grant on the fast path and a release each reply with one positive integer.
    if unexpected := [reply for reply in b"".join(chunks).split() if not reply.startswith(b":") or reply == b":0"]:
        raise Hung(f"a replayed script replied {unexpected[0]!r}")
    return size * BATCHES * repeats / seconds
