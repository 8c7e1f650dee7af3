"""Compare `get_or_run` with a lock and a second read by hand, when 1,000 callers in 10 processes miss together. Then time a hit.

    python3 bench/single_flight.py --cache FOLDER [--rounds N] [--only LANGUAGE]

It exits with status 1 if a figure misses its aim.
"""

import argparse
import json
import select
import statistics
import sys
import tempfile
import time
import uuid
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from harness.servers import Server, free_base_port
from process import Process
from proxy import with_latency

WORKERS = Path(__file__).resolve().parent / "workers"
PROCESSES, CALLERS_EACH = 10, 100
MIN_RATIO, MAX_HIT_US = 10, 5
MAX_SECONDS = 40
"""A stampede is cut off after this long. Its pollers can take most of the processor time that the holder needs."""


class Language(NamedTuple):
    title: str
    peer: str
    command: list[str]


def languages(cache: Path) -> dict[str, Language]:
    """A worker has both quorlock and the peer, whose Redis client also reads and stores the value."""
    env = cache.resolve() / "env"
    python_path = next(env.glob("features-py/lib/*/site-packages"), "")
    node_path = f"{env}/ours-node/node_modules:{env}/features-node/node_modules"
    python = ["env", f"PYTHONPATH={python_path}", f"{env}/ours-py/bin/python", "-B", "-P", f"{WORKERS}/single_flight.py"]
    node = ["env", f"NODE_PATH={node_path}", "node", f"{WORKERS}/single_flight.js"]
    return {"python": Language("Python", "redis-py", python), "node": Language("Node.js", "redis-semaphore", node)}


def stampede(workers: list[Process], server: Server, way: str) -> float:
    """Return the seconds from the moment when all callers have missed until the last one returns, or MAX_SECONDS."""
    key = uuid.uuid4().hex
    for worker in workers:
        worker.send({"cmd": "miss", "way": way, "key": key, "callers": CALLERS_EACH})
    for worker in workers:
        worker.receive()
    started = time.perf_counter()
    for worker in workers:
        worker.send({"cmd": "go"})
    values: list[str] = []
    for worker in workers:
        assert worker.child.stdout is not None
        if not select.select([worker.child.stdout], [], [], max(0, started + MAX_SECONDS - time.perf_counter()))[0]:
            return MAX_SECONDS if way == "by hand" else sys.exit(f"{way}: the callers have not returned after {MAX_SECONDS} s")
        values += json.loads(worker.receive())
    seconds = time.perf_counter() - started
    if (runs := server.cmd("GET", f"{key}/runs")) != "1" or values != ["made"] * PROCESSES * CALLERS_EACH:
        sys.exit(f"{way}: make ran {runs} times, and the callers got {set(values)}")
    return seconds


def measure(language: Language, server: Server, rounds: int) -> tuple[float, float, dict[str, float]]:
    """Return the median seconds with quorlock, the seconds by hand, and the microseconds that each kind of hit adds."""
    with ExitStack() as stack:
        port = stack.enter_context(with_latency(server.port))
        workers = [Process(stack, *language.command, str(port)) for _ in range(PROCESSES)]
        # This opens the connections. The peer uses the same ones for its lock.
        stampede(workers, server, "quorlock")
        ours = statistics.median(stampede(workers, server, "quorlock") for _ in range(rounds))
        workers[0].send({"cmd": "hit"})
        hits = json.loads(workers[0].receive())
        # This comes last, because it may be cut off.
        return ours, stampede(workers, server, "by hand"), hits


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cache", type=Path, required=True)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", choices=["python", "node"])
    options = parser.parse_args()
    meets_aims = True
    with ExitStack() as stack:
        server = Server(free_base_port(), stack.enter_context(tempfile.TemporaryDirectory()))
        stack.callback(server.kill)
        server.start()
        print("| Language | Last caller with quorlock | By hand | Ratio | A hit adds |\n|---|---|---|---|---|")
        for language in (each for name, each in languages(options.cache).items() if options.only in (None, name)):
            ours, theirs, hits = measure(language, server, options.rounds)
            added = ", ".join(f"{us:.1f} µs ({kind})" for kind, us in hits.items())
            over = "over " if theirs == MAX_SECONDS else ""
            cells = [language.title, f"{ours * 1e3:,.0f} ms", f"{over}{theirs * 1e3:,.0f} ms ({language.peer})", f"{over}{theirs / ours:.0f}", added]
            print(f"| {' | '.join(cells)} |", flush=True)
            meets_aims &= theirs / ours >= MIN_RATIO and max(hits.values()) < MAX_HIT_US
    return 0 if meets_aims else 1


if __name__ == "__main__":
    sys.exit(main())
