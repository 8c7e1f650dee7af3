"""Measure what crowds of waiters cost, and print Markdown tables. Exits with status 1 if a figure misses its aim.

It measures the quorlock package that this Python imports, with the default options, and starts its own servers.
"""

import argparse
import json
import re
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import quorlock
from harness.aims import verdict
from plot import log_log
from process import Process
from proxy import HOST
from round_trips import SERVERS, Redis, Server
from traffic import CountingProxy
from workers.crowd import Job, Outcome

BENCH = Path(__file__).resolve().parent
PEERS = json.loads((BENCH / "peers.json").read_text())
BACKENDS = ("Redis", "PostgreSQL", "etcd", "MariaDB", "ZooKeeper")
PROCESSES = 10
# On MariaDB, only this many waiters of a client are in the server's queue.
MARIADB_QUEUE = 8


class Size(NamedTuple):
    lines: tuple[int, int, int]
    """The waiters of each backend's three clients. The largest is compared with the first while idle, and with the second for a grant."""
    grants: int
    crowd: int
    locks: int
    restarted: int
    plotted: tuple[int, ...]
    # The rest are seconds.
    settle: float
    window: float
    """How long sleeping waiters are observed: at least the 6 s between the slowest checks. In full, it spans a TTL and Redisson's timers."""
    timeout: float


FULL = Size((10, 100, 1000), grants=100, crowd=100_000, locks=10_000, restarted=10_000, plotted=(1, 10, 100, 1000), settle=3, window=30, timeout=180)
SMALL = Size((10, 20, 100), grants=20, crowd=1000, locks=200, restarted=200, plotted=(1, 10, 100), settle=0.5, window=6, timeout=30)


class Library(NamedTuple):
    peer: str
    """Its name in peers.json."""
    ttl_ms: int
    count_waiters: str | None
    """The Redis command that returns the length of its queue."""


LIBRARIES = {
    "quorlock": Library("quorlock-py", 30_000, "ZCARD lock:{sale}:queue"),
    "Redisson's fair lock": Library("redisson-fair", 30_000, "LLEN redisson_lock_queue:{sale}"),
    # It is not renewed, so its TTL must outlast the test. It uses asyncio, because 1,000 threads would spend both cores on the GIL.
    "redis-py's spin lock": Library("redis-py-async", 3_600_000, None),
}

# A part yields the rows of its table, each a dictionary from the column's title to the cell.
Row = dict[str, str]


def start_waiters(stack: ExitStack, *jobs: Job, count: int | None = None) -> list[Process]:
    """Start a worker for each job. Once all hold their locks, each starts `count` of its waiters, or all of them."""
    workers = [Process(stack, sys.executable, "-B", BENCH / "workers/crowd.py") for _ in jobs]
    for worker, job in zip(workers, jobs, strict=True):
        worker.send(job)
    for worker in workers:
        worker.receive()
    for worker, job in zip(workers, jobs, strict=True):
        worker.send(count or len(job.wait))
    return workers


def finish(workers: Sequence[Process], holder: quorlock.Lease | None = None) -> tuple[list[Outcome], dict[str, float]]:
    """Release all locks, and wait for the waiters. Return each worker's outcome, and the totals."""
    for worker in workers:
        worker.send(0)
    lost = []
    try:
        if holder:
            holder.release()
    except quorlock.LockLostError as error:
        lost.append(str(error))
    outcomes = [Outcome(*json.loads(worker.receive())) for worker in workers]
    lost += [error for outcome in outcomes for error in outcome.lost]
    failed = [error for outcome in outcomes for error in outcome.failed]
    for example in lost[:3] + failed[:3]:
        print(example, file=sys.stderr)
    return outcomes, {"served": sum(len(outcome.grants) for outcome in outcomes), "lost": len(lost), "failed": len(failed)}


def hold(stack: ExitStack, server: Server, name: str) -> quorlock.Lease:
    client = quorlock.Client(server.url)
    stack.callback(client.close)
    return client.acquire(name)


def wait_until(condition: Callable[[], bool], timeout: float, what: str) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what} within {timeout:g} s")
        time.sleep(0.1)


def wait_for_queue(server: Server, name: str, length: int, size: Size) -> None:
    wait_until(lambda: server.waiting(f"lock:{{{name}}}") >= length, size.timeout, f"the queue of {name} did not reach {length:,} waiters")


def calls(server: Redis, commands: str) -> int:
    """Return how often the server has run the commands that match this pattern, also inside scripts."""
    return sum(map(int, re.findall(rf"cmdstat_(?:{commands})(?:\|\w+)?:calls=(\d+)", json.loads(server.ask("cmd 0 INFO commandstats")))))


def requests(server: Redis) -> int:
    """Return the number of commands that quorlock's clients have sent. Their scripts run none of these."""
    return calls(server, "eval|evalsha|ping|hello|client|subscribe|script")


def backends(stack: ExitStack, options: argparse.Namespace, size: Size) -> Iterator[Row]:
    """One client's waiters, on every backend"""
    chosen = [options.only] if options.only else BACKENDS
    servers = {backend: stack.enter_context(closing(SERVERS[backend.lower()]())) for backend in chosen}
    proxies, lines = {}, {}
    for backend, server in servers.items():
        for count in size.lines:
            name = f"{backend}-{count}"
            proxy = proxies[backend, count] = stack.enter_context(closing(CountingProxy(backend.lower(), server.port)))
            url = server.url.replace(f"{HOST}:{server.port}", f"{HOST}:{proxy.port}")
            holder = hold(stack, server, name)
            lines[backend, count] = start_waiters(stack, Job(url, [], [name] * count, size.timeout, size.grants)), holder
        for count in size.lines:
            wait_for_queue(server, f"{backend}-{count}", min(count, MARIADB_QUEUE) if backend == "MariaDB" else count, size)
    # All clients sleep through the same window, each behind its own proxy.
    time.sleep(size.settle)
    before = {line: proxy.requests for line, proxy in proxies.items()}
    time.sleep(size.window)
    idle = {line: (proxy.requests - before[line]) / size.window for line, proxy in proxies.items()}

    def grant(backend: str, count: int) -> dict[str, float]:
        proxy = proxies[backend, count]
        sent, transferred = proxy.requests, proxy.size
        _, totals = finish(*lines[backend, count])
        return totals | {"requests": (proxy.requests - sent) / size.grants, "bytes": (proxy.size - transferred) / size.grants}

    few, some, many = size.lines
    for backend in chosen:
        _, short, long = (grant(backend, count) for count in size.lines)
        figures = {
            # The added request is the resolution of a short window.
            "idle_x": idle[backend, many] / (idle[backend, few] + 1),
            **{f"{key}_x": long[key] / short[key] for key in ("requests", "bytes")},
            **{key: short[key] + long[key] for key in ("lost", "failed")},
            "unserved": 2 * size.grants - short["served"] - long["served"],
        }
        yield {
            "Backend": backend,
            f"Requests per second while idle: {few} waiters": f"{idle[backend, few]:.1f}",
            f"Idle: {many:,}": f"{idle[backend, many]:.1f}",
            f"Requests per grant: {some} waiters": f"{short['requests']:.1f}",
            f"Requests: {many:,}": f"{long['requests']:.1f}",
            f"Bytes per grant: {some} waiters": f"{short['bytes']:,.0f}",
            f"Bytes: {many:,}": f"{long['bytes']:,.0f}",
            "Aim": verdict("crowds ZooKeeper" if backend == "ZooKeeper" else "crowds backends", figures),
        }


def by_first_appearance(items: Iterable[object]) -> list[int]:
    numbers: dict[object, int] = {}
    return [numbers.setdefault(item, len(numbers)) for item in items]


def out_of_order(queue: list[str], outcomes: list[Outcome]) -> int:
    """Count the grants that went to another client than the queue's entry, or to an earlier caller of a client than its previous grant.

    An owner token starts with its client's ID. The workers do not know theirs, so both sides number the clients as they appear.
    """
    grants = sorted((at, worker) for worker, outcome in enumerate(outcomes) for at, _ in outcome.grants)
    queued, served = by_first_appearance(token[:32] for token in queue), by_first_appearance(worker for _, worker in grants)
    across_clients = sum(expected != actual for expected, actual in zip(queued, served, strict=False))
    return across_clients + sum(later < earlier for outcome in outcomes for (_, earlier), (_, later) in pairwise(outcome.grants))


def served_row(aim: str, waiters: int, figures: dict[str, float], cells: Row) -> Row:
    totals = {"Waiters": f"{waiters:,}", "Served": f"{figures['served']:,}", "Leases lost": f"{figures['lost']:,}"}
    return totals | cells | {"Aim": verdict(f"crowds {aim}", figures | {"unserved": waiters - figures["served"]})}


def order(stack: ExitStack, options: argparse.Namespace, size: Size) -> Iterator[Row]:
    """Waiters in ten processes for one lock on Redis, beside a busy loop"""
    server = stack.enter_context(closing(Redis()))
    Process(stack, "setpriv", "--pdeathsig=KILL", sys.executable, "-c", "while True: pass")
    holder = hold(stack, server, "sale")
    each = size.crowd // PROCESSES
    # The calls that arrive during a client's first attempt can join out of order, so one waiter of each client goes ahead.
    workers = start_waiters(stack, *[Job(server.url, [], ["sale"] * each, size.timeout, 0)] * PROCESSES, count=1)
    wait_for_queue(server, "sale", PROCESSES, size)
    started = time.monotonic()
    for worker in workers:
        worker.send(each - 1)
    wait_for_queue(server, "sale", size.crowd, size)
    joining = time.monotonic() - started
    queue = json.loads(server.ask("cmd 0 ZRANGE lock:{sale}:queue 0 -1"))
    released = time.monotonic()
    outcomes, figures = finish(workers, holder)
    serving = time.monotonic() - released
    figures |= {"out_of_order": out_of_order(queue, outcomes), "commands": requests(server) / size.crowd}
    cells = {"Out of order": f"{figures['out_of_order']:,}", "Commands per waiter": f"{figures['commands']:.2f}"}
    yield served_row("order", size.crowd, figures, cells | {"Time to join": f"{joining:.1f} s", "Time to serve all": f"{serving:.1f} s"})


def locks(stack: ExitStack, options: argparse.Namespace, size: Size) -> Iterator[Row]:
    """One waiter for each of many locks on Redis"""
    server = stack.enter_context(closing(Redis()))
    names = [f"item-{number}" for number in range(size.locks)]
    # Each client holds half of the locks and waits for the rest, so its renewals compete with its waiters' checks.
    even, odd = names[::2], names[1::2]
    workers = start_waiters(stack, Job(server.url, even, odd, size.timeout, 0), Job(server.url, odd, even, size.timeout, 0))
    time.sleep(size.settle)
    before = requests(server)
    time.sleep(size.window)
    rate = (requests(server) - before) / size.window
    yield served_row("locks", size.locks, finish(workers)[1], {"Requests per second while they wait": f"{rate:,.0f}"})


def restart(stack: ExitStack, options: argparse.Namespace, size: Size) -> Iterator[Row]:
    """Redis restarts without its data, under one client's waiters"""
    server = stack.enter_context(closing(Redis()))
    holder = hold(stack, server, "sale")
    workers = start_waiters(stack, Job(server.url, [], ["sale"] * size.restarted, size.timeout, 0))
    wait_for_queue(server, "sale", size.restarted, size)
    server.ask("restart 0")
    restarted = time.monotonic()
    # If a waiter takes the lock from the holder, the queue never has this length again.
    wait_for_queue(server, "sale", size.restarted, size)
    rejoining = time.monotonic() - restarted
    yield served_row("restart", size.restarted, finish(workers, holder)[1], {"Time until all have rejoined": f"{rejoining:.1f} s"})


def start_sleepers(stack: ExitStack, library: Library, count: int, options: argparse.Namespace, size: Size) -> Redis:
    """Start a server, and a worker of bench.py that holds a lock there while `count` of its threads or tasks wait."""
    server = stack.enter_context(closing(Redis()))
    program, *arguments = (word.format(CACHE=options.cache, BENCH=BENCH) for word in PEERS[library.peer]["run"])
    config = json.dumps({"peer": library.peer, "ports": [server.port], "variant": "default"})
    worker = Process(stack, sys.executable if library.peer == "quorlock-py" else program, *arguments, config)
    worker.receive()
    # The holder needs a head start, which a JVM spends on loading classes.
    start = time.monotonic_ns() + 2 * 10**9
    scenario = {"cmd": "contend", "key": "sale", "ttl_ms": library.ttl_ms, "ids": list(range(count)), "mode": "drain", "hold_us": 0}
    worker.send(scenario | {"start_ns": start, "stagger_us": 1000, "duration_ms": 0, "gate_ns": start + 3600 * 10**9})
    return server


def load(stack: ExitStack, options: argparse.Namespace, size: Size) -> Iterator[Row]:
    """Commands that Redis runs per second while waiters sleep, including those inside scripts"""
    servers = {(name, count): start_sleepers(stack, LIBRARIES[name], count, options, size) for name in LIBRARIES for count in size.plotted}

    def has_joined(name: str, count: int) -> bool:
        command = LIBRARIES[name].count_waiters
        return not command or int(servers[name, count].ask(f"cmd 0 {command}")) == count

    def executed() -> dict[tuple[str, int], tuple[int, float]]:
        return {case: (calls(server, r"(?!info)\w+"), time.monotonic()) for case, server in servers.items()}

    wait_until(lambda: all(has_joined(*case) for case in servers), size.timeout, "not all waiters joined their queues")
    time.sleep(3 + size.settle)  # The spin lock has no queue that would show whether its waiters have started.
    before = executed()
    time.sleep(size.window)
    rates = {case: (total - before[case][0]) / (at - before[case][1]) for case, (total, at) in executed().items()}
    series = {name: [rates[name, count] for count in size.plotted] for name in LIBRARIES}
    options.plot.parent.mkdir(parents=True, exist_ok=True)
    options.plot.write_text(log_log("Redis commands per second while the lock is held", "Waiters in one process", size.plotted, series))
    for name in LIBRARIES:
        yield {"Waiters": name} | {f"{count:,}": f"{rates[name, count]:,.1f}" for count in size.plotted}


PARTS = {part.__name__: part for part in (backends, order, locks, restart, load)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(PARTS)}; all by default")
    parser.add_argument("--small", action="store_true", help="small crowds and short windows, as in the smoke test")
    parser.add_argument("--only", choices=BACKENDS, help="the only backend of the part `backends`")
    parser.add_argument("--cache", type=Path, default=BENCH.parent / "target/bench-cache", help="where run.sh has prepared the peers of `load`")
    parser.add_argument("--plot", type=Path, default=BENCH.parent / "target/bench/waiter-load.svg", help="where `load` writes its plot")
    options = parser.parse_args()
    parts = options.parts or list(PARTS)
    if unknown := [name for name in parts if name not in PARTS]:
        parser.error(f"unknown part {unknown[0]}; choose from {', '.join(PARTS)}")
    if "load" in parts and not all((options.cache / "env" / peer).exists() for peer in ("peers-java/classes", "peers-py")):
        parser.error(f"`load` needs its peers: run BENCH_CACHE={options.cache} bench/run.sh --prepare peers-java peers-py")
    missed = []
    for name in parts:
        print(f"\n### {PARTS[name].__doc__}\n", flush=True)
        with ExitStack() as stack:
            try:
                rows = list(PARTS[name](stack, options, SMALL if options.small else FULL))
            except TimeoutError as error:
                rows = [{"Aim": f"missed: {error}"}]
        for cells in (rows[0], ["---"] * len(rows[0]), *(row.values() for row in rows)):
            print(f"| {' | '.join(cells)} |", flush=True)
        missed += [name] * any(row.get("Aim", "met") != "met" for row in rows)
    if missed:
        sys.exit(f"crowds: missed the aims of {', '.join(missed)}")


if __name__ == "__main__":
    main()
