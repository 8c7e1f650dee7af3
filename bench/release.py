"""Compare the speed of two builds of quorlock, and exit with status 1 if a case is clearly slower. release.sh builds them and runs this."""

import collections
import contextlib
import random
import signal
import sys
import tempfile
from typing import NamedTuple

from harness.contend import looped
from harness.machine import log, now
from harness.options import PEERS, TTL, A
from harness.servers import Server, free_base_port
from harness.worker import Hung, Worker, workers
from ratios import is_clearly_below, ratio

LEAST_RATIO = 0.95
# More than any turn completes, so that its time ends it.
MANY_PAIRS = 200_000


class Setup(NamedTuple):
    """How a worker is started."""

    peer: str
    servers: int = 1
    unattached: bool = False


class Case(NamedTuple):
    name: str
    setup: Setup
    callers: int = 1
    is_hot: bool = False
    follows_burst: bool = False


RUST, C, PYTHON, ASYNCIO, NODE, JAVA = (Setup(f"quorlock-{name}") for name in ("rust", "c", "py", "py-async", "node", "java"))
THREADS = {"C": C, "Python": PYTHON, "Java": JAVA}
TASKS = {"Rust": RUST, "asyncio": ASYNCIO, "Node.js": NODE}
CASES = [
    *(Case(f"{name}, one caller", setup) for name, setup in (THREADS | TASKS).items()),
    Case("Java, one caller after a burst", JAVA, follows_burst=True),
    *(Case(f"{name}, {count} threads", setup, count) for name, setup in THREADS.items() for count in (16, 64)),
    *(Case(f"{name}, 64 tasks", setup, 64) for name, setup in TASKS.items()),
    Case("Rust without attach_runtime, 64 tasks", RUST._replace(unattached=True), 64),
    Case("C, 16 threads on one name", C, 16, is_hot=True),
    Case("Python, 16 threads on one name", PYTHON, 16, is_hot=True),
    Case("C, one caller on a quorum of five", C._replace(servers=5)),
    Case("C, 16 threads on a quorum of five", C._replace(servers=5), 16),
]


def pairs_per_second(worker: Worker, callers: int, milliseconds: int) -> float:
    reply = worker.ask(cmd="pairs", n=MANY_PAIRS, tasks=callers, key="pairs", ttl_ms=TTL, max_ms=milliseconds)
    if reply["errors"]:
        raise Hung(f"{len(reply['errors'])} pairs failed: {reply['errors'][0][-1]}")
    return float(len(reply["lat_us"]) / reply["wall_us"] * 1e6)


def grants_per_second(worker: Worker, callers: int, milliseconds: int) -> float:
    start = now() + 10_000_000
    reply = worker.ask(cmd="contend", key="hot", ttl_ms=TTL, ids=list(range(callers)), mode="loop", hold_us=0, start_ns=start, stagger_us=0,
                       duration_ms=milliseconds, gate_ns=None)
    if reply["fails"]:
        raise Hung(f"{len(reply['fails'])} calls failed: {reply['fails'][0][-1]}")
    return float(looped(reply["grants"], callers, start + milliseconds * 1_000_000, milliseconds)["grants_s"])


def turn(worker: Worker, case: Case) -> float:
    """Run the case briefly, and return its rate."""
    if case.follows_burst:
        pairs_per_second(worker, 64, 50)
    # Starting many threads takes a part of the turn.
    return (grants_per_second if case.is_hot else pairs_per_second)(worker, case.callers, 150 if case.callers > 1 else 80)


def run_round(setup: Setup, cases: list[Case], ports: list[int]) -> dict[Case, list[float]]:
    """Return each case's rates: the candidate's, and the base's.

    Every round has new processes, because two of the same build can differ in speed. They take short turns, because a shared machine changes
    its speed within seconds.
    """
    with contextlib.ExitStack() as stack:
        builds = [stack.enter_context(workers(1, peer, ports[: setup.servers], unattached=setup.unattached))[0]
                  for peer in (setup.peer, f"{setup.peer}-before")]
        for worker in builds:
            for callers in (1, 16):
                pairs_per_second(worker, callers, {JAVA: 1000, NODE: 200}.get(setup, 30))
        rates = {case: [0.0, 0.0] for case in cases}
        for case in random.sample(cases, len(cases)):
            first, second = random.sample(range(2), 2)
            order = [first, second, second, first] * 2
            for build in order:
                rates[case][build] += turn(builds[build], case) / order.count(build)
        return rates


def measure(cases: list[Case]) -> dict[Case, list[list[float]]]:
    rounds = collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        A.tmp = stack.enter_context(tempfile.TemporaryDirectory(prefix="lockbench"))
        first_port = free_base_port()
        ports = list(range(first_port, first_port + 5))
        for server in (Server(port, A.tmp) for port in ports):
            stack.callback(server.kill)
            server.start()
        for number in range(A.rounds):
            for setup in dict.fromkeys(case.setup for case in cases):
                try:
                    for case, rates in run_round(setup, [case for case in cases if case.setup == setup], ports).items():
                        rounds[case].append(rates)
                except Hung as error:
                    sys.exit(f"a worker of {setup.peer} failed: {error}")
            log(f"round {number + 1} of {A.rounds}")
    return rounds


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    cases = [case for case in CASES if case.setup.peer in PEERS]
    if not cases:
        sys.exit(f"PEERS must name some of {', '.join(sorted({case.setup.peer for case in CASES}))}")
    rounds, slower = measure(cases), []
    print("\n| Case | Base, per second | Candidate | Ratio (90% interval) |\n|---|---|---|---|")
    for case in cases:
        ours, base = zip(*rounds[case], strict=True)
        print(f"| {case.name} | {sum(base) / len(base):,.0f} | {sum(ours) / len(ours):,.0f} | {ratio(ours, base)} |")
        if is_clearly_below(ours, base, LEAST_RATIO):
            slower.append(case.name)
    if slower:
        sys.exit(f"\nMore than {1 - LEAST_RATIO:.0%} slower: {'; '.join(slower)}")
    print(f"\nNo case is clearly more than {1 - LEAST_RATIO:.0%} slower.")


if __name__ == "__main__":
    main()
