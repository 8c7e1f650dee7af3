"""What a pair costs on any machine: commands, calls inside scripts, wake-ups of the library's thread, allocations."""
import re
import sys
from pathlib import Path

from . import commands
from .options import PEERS, TTL, A
from .results import save
from .servers import Monitor, S
from .worker import Worker, workers

# A figure that rounds to more fails the wire check. Change one only on purpose.
MOST = {"commands": 2, "in scripts": 7, "thread switches": 0}
ALLOCATIONS = {"quorlock-rust": 53, "quorlock-c": 55, "quorlock-py": 59, "quorlock-py-async": 60, "quorlock-node": 76}
PAIRS = 100
TICK_US = 5000


def sleeps(worker: Worker) -> int:
    """How often the library's own thread has gone to sleep."""
    threads = [status.read_text() for status in Path(f"/proc/{worker.p.pid}/task").glob("*/status")]
    (own,) = [status for status in threads if status.startswith("Name:\tquorlock\n")]
    return int(re.findall(r"^voluntary_ctxt_switches:\t(\d+)", own, re.M)[0])


def count(worker: Worker, counter: Path) -> dict[str, float]:
    def allocations() -> int:
        return int.from_bytes(counter.read_bytes(), sys.byteorder)

    monitor, slept, allocated = Monitor(S[0]), sleeps(worker), allocations()
    took = worker.ask(cmd="pairs", n=PAIRS, tasks=1, key="costs", ttl_ms=TTL)["wall_us"]
    # It also wakes for each tick of the calls' limits.
    found = {"thread switches": max(0, sleeps(worker) - slept - took / TICK_US), "allocations": allocations() - allocated}
    seen = commands.count(commands.parse(monitor.end()))
    found |= {"commands": sum(seen["sent"].values()), "in scripts": sum(seen["inner"].values())}
    return {what: total / PAIRS for what, total in found.items()}


def costs() -> None:
    counter = Path(A.tmp, "allocations")
    counter.write_bytes(bytes(8))
    counting = {"LD_PRELOAD": f"{A.cache}/bin/allocations.so", "ALLOCATIONS": str(counter)}
    for peer in (peer for peer in PEERS if "costs" in PEERS[peer]["tests"]):
        with workers(1, peer, [S[0].port], env=counting) as (worker,):
            worker.ask(cmd="pairs", n=PAIRS, tasks=1, key="costs", ttl_ms=TTL)
            runs = [count(worker, counter) for _ in range(5)]
        # A busy machine only adds to them.
        least = {what: min(run[what] for run in runs) for what in runs[0]}
        most = {**MOST, "allocations": ALLOCATIONS[peer]}
        errors = [f"{what}: {least[what]:.2f} a pair, not {most[what]}" for what in most if round(least[what]) > most[what]]
        errors += [f"{what} were not counted" for what in most if most[what] and not least[what]]
        save(peer, "costs", {**least, "errors": errors})
