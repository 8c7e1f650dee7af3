"""Measure a pair and a handoff on each backend from Python, beside the backend's native lock, on loopback and with 1 ms of latency.

Also time `quorlock status` with many locks on etcd and ZooKeeper. The databases sync to disk, as they do in production.
"""

import argparse
import contextlib
import json
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

from harness.aims import verdict
from proxy import with_latency
from round_trips import SERVERS, Server, holding, url_at

NATIVE = {"PostgreSQL": "pg_advisory_lock", "etcd": "the server's lock service", "MariaDB": "GET_LOCK", "ZooKeeper": "kazoo.Lock"}
SERVER_OPTIONS = {
    "Redis": [],
    "PostgreSQL": ["--fsync=on", "--synchronous_commit=on"],
    "etcd": ["--unsafe-no-fsync=false"],
    "MariaDB": ["--innodb-flush-method=fsync", "--innodb-flush-log-at-trx-commit=1"],
    "ZooKeeper": ["forceSync=yes"],
}
OURS, BEFORE = "quorlock", "quorlock before"
FIGURES = ("pair", "handoff")
STATUS_BACKENDS, STATUS_LATENCY, STATUS_RUNS = ("etcd", "ZooKeeper"), 0.02, 3

Figures = dict[str, float]
# The figures of each round, by backend and lock.
Results = dict[tuple[str, str], list[Figures]]


@contextlib.contextmanager
def worker(python: list[str], *arguments: object) -> Iterator[Callable[[], Figures]]:
    """Start a worker process, and yield the function that measures one round."""
    command = [*python, "-B", str(Path(__file__).parent / "workers/backends.py"), *map(str, arguments)]

    def read() -> str:
        assert process.stdout is not None
        return str(process.stdout.readline()) or sys.exit(f"the worker for {arguments[0]} failed")

    def measure_round() -> Figures:
        print(file=process.stdin, flush=True)
        return dict(json.loads(read()))

    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            read()
            yield measure_round
        finally:
            process.kill()


def measure(servers: dict[str, Server], options: argparse.Namespace, delayed: bool) -> Results:
    sizes = max(1, options.pairs // 4) if delayed else options.pairs, 1 + options.pairs // 50
    with contextlib.ExitStack() as stack:
        workers = {}
        for backend, server in servers.items():
            port = stack.enter_context(with_latency(server.port)) if delayed else server.port
            url = url_at(server, port)
            if options.before:
                # -E keeps PYTHONPATH from replacing the earlier package.
                workers[backend, BEFORE] = stack.enter_context(worker([options.before, "-E"], OURS, url, *sizes))
            for lock in (OURS, NATIVE[backend]) if backend in NATIVE else (OURS,):
                workers[backend, lock] = stack.enter_context(worker([sys.executable], lock, url, *sizes))
        results: Results = {key: [] for key in workers}
        for _ in range(options.rounds):
            for key in random.sample(list(workers), len(workers)):
                results[key].append(workers[key]())
    return results


def ratios(rounds: list[Figures], reference: list[Figures]) -> Figures:
    """Return the median of each round's ratio to the reference."""
    return {figure: median(own[figure] / other[figure] for own, other in zip(rounds, reference, strict=True)) for figure in FIGURES}


def print_rows(title: str, rows: list[list[str]]) -> None:
    print(f"\n### {title}\n")
    print(*(f"| {' | '.join(row)} |" for row in [rows[0], ["---"] * len(rows[0]), *rows[1:]]), sep="\n", flush=True)


def print_table(results: Results, delayed: bool) -> None:
    references = ["Redis", "native", *(["before"] if ("Redis", BEFORE) in results else [])]
    head = ["backend", "lock", *(title for figure in FIGURES for title in (f"{figure} ms", *(f"x {name}" for name in references)))]
    rows = [[*head, "x own pair"]]
    for (backend, lock), rounds in results.items():
        keys = {"Redis": ("Redis", OURS), "native": (backend, NATIVE.get(backend, "")), "before": (backend, BEFORE if lock == OURS else "")}
        multiples = {name: ratios(rounds, results[key]) for name, key in keys.items() if key in results}
        row = [backend, lock]
        for figure in FIGURES:
            row.append(f"{median(each[figure] for each in rounds) * 1000:.2f}")
            row += [f"{multiples[name][figure]:.2f}" if name in multiples else "-" for name in references]
        rows.append([*row, f"{median(each['handoff'] / each['pair'] for each in rounds):.2f}"])
    print_rows(f"Backends, {'with 1 ms of latency per round trip' if delayed else 'on loopback'}", rows)


def time_status(python: list[str], url: str, locks: int) -> float:
    began = time.perf_counter()
    done = subprocess.run([*python, "-B", "-m", "quorlock", "status", "--json", "--prefix", "orders/", "--url", url], capture_output=True, text=True)
    seconds = time.perf_counter() - began
    if done.returncode or len(json.loads(done.stdout)) != locks:
        sys.exit(f"quorlock status did not list {locks} locks: {done.stderr}")
    return seconds


def print_status(servers: dict[str, Server], options: argparse.Namespace) -> None:
    locks, rows = 50 * options.pairs, [["backend", "seconds", *(["seconds before", "x before"] if options.before else []), "aim"]]
    for backend in (name for name in STATUS_BACKENDS if name in servers):
        with holding(servers[backend], locks), with_latency(servers[backend].port, STATUS_LATENCY) as port:
            url = url_at(servers[backend], port)
            seconds = median(time_status([sys.executable], url, locks) for _ in range(STATUS_RUNS))
            row = [backend, f"{seconds:.1f}"]
            if options.before:
                before = time_status([options.before, "-E"], url, locks)
                row += [f"{before:.1f}", f"{seconds / before:.2f}"]
        rows.append([*row, verdict("status", {"seconds": seconds})])
    if rows[1:]:
        print_rows(f"`quorlock status` of {locks:,} locks, with {STATUS_LATENCY * 1000:g} ms of latency per round trip", rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pairs", nargs="?", type=int, default=200, help="pairs per round (200); status lists 50 times as many locks")
    parser.add_argument("--rounds", type=int, default=5, help="rounds (5)")
    parser.add_argument("--before", metavar="PYTHON", help="the Python of an environment with an earlier quorlock, to measure in the same run")
    parser.add_argument("--only", choices=NATIVE, help="measure only this backend, beside Redis")
    options = parser.parse_args()
    if min(options.pairs, options.rounds) < 1:
        parser.error("pairs and --rounds must be at least 1")
    if options.before and not shutil.which(options.before):
        parser.error(f"--before: {options.before} is not an executable")
    with contextlib.ExitStack() as stack:
        names = ["Redis", options.only] if options.only else SERVER_OPTIONS
        servers = {name: stack.enter_context(contextlib.closing(SERVERS[name.lower()](*SERVER_OPTIONS[name]))) for name in names}
        for delayed in (False, True):
            print_table(measure(servers, options, delayed), delayed)
        print_status(servers, options)


if __name__ == "__main__":
    main()
