"""Machine-independent costs: commands, round trips, wake-ups of the library's thread, and allocations."""
import json
import re
import statistics
import subprocess
import sys
from pathlib import Path

from . import commands
from .contend import contend
from .options import BENCH, PEERS, TTL, A
from .results import save
from .servers import Monitor, S
from .worker import Worker, workers

# The smoke test fails if a count rounds to more than its limit. Raise one only on purpose.
LIMITS: dict[str, dict[str, int]] = {
    # On Redis, in every language. Per pair, except for the last two.
    "every worker": {"commands": 2, "arguments": 18, "in scripts": 7, "thread switches": 0, "commands per handoff": 3, "in scripts per handoff": 27},
    "quorlock-rust": {"allocations": 38},
    "quorlock-c": {"allocations": 41},
    "quorlock-py": {"allocations": 44},
    "quorlock-py-async": {"allocations": 46},
    # The addon has its own allocator, which allocations.c does not see.
    "quorlock-node": {},
    # What a blocking Python program has imported when it holds its first lock, beyond the bare interpreter.
    "imports": {"modules": 145, "asyncio": 0},
    # Round trips, as counted by round_trips.py.
    # The limits of `status` have a margin of 2, because the proxy can deliver a large reply in parts.
    "redis": {"pair": 2, "new name": 2, "first pair": 4, "handoff": 2, "local handoff": 1, "status": 10},
    "postgresql": {"pair": 2, "new name": 2, "first pair": 7, "handoff": 2, "local handoff": 1, "status": 11},
    "mariadb": {"pair": 2, "new name": 2, "first pair": 5, "handoff": 2, "local handoff": 2, "status": 14},
    "etcd": {"pair": 2, "new name": 2, "first pair": 3, "handoff": 2, "local handoff": 2, "status": 9},
    "zookeeper": {"pair": 2, "new name": 2, "first pair": 6, "handoff": 4, "local handoff": 4, "status": 11},
}
WAITERS = 100
PAIRS = 100
TICK_US = 5000


def sleeps(worker: Worker) -> int:
    """Return how often the library's own thread has gone to sleep."""
    threads = [status.read_text() for status in Path(f"/proc/{worker.p.pid}/task").glob("*/status")]
    (own,) = [status for status in threads if status.startswith("Name:\tquorlock\n")]
    return int(re.findall(r"^voluntary_ctxt_switches:\t(\d+)", own, re.M)[0])


def count(worker: Worker, counter: Path) -> dict[str, float]:
    def allocations() -> int:
        return int.from_bytes(counter.read_bytes(), sys.byteorder)

    monitor, slept, allocated = Monitor(S[0]), sleeps(worker), allocations()
    took = worker.ask(cmd="pairs", n=PAIRS, tasks=1, key="costs", ttl_ms=TTL)["wall_us"]
    # It also wakes for each tick of the request timeouts.
    found = {"thread switches": max(0, sleeps(worker) - slept - took / TICK_US), "allocations": allocations() - allocated}
    lines = list(commands.parse(monitor.end()))
    seen = commands.count(lines)
    found["arguments"] = sum(len(words) - 1 for _, in_script, words in lines if not in_script)
    found |= {"commands": sum(seen["sent"].values()), "in scripts": sum(seen["inner"].values())}
    return {what: total / PAIRS for what, total in found.items()}


def count_handoff(worker: Worker) -> dict[str, float]:
    """Count the commands of a waiter, and all that their scripts run: its join, its claim and its release.

    A waiter that waits long also checks the lock. A timer causes those calls, so an average would depend on the machine. Two counts do
    not: all calls of the cheapest waiter, and the first and the last two calls of the median one.
    """
    # The long gate gives every waiter time to queue on a busy machine.
    runs = [contend([worker], S[:1], "costs", WAITERS, "drain", 0, monitor=True, gate_ms=300, timeout=60, by_waiter=True) for _ in range(3)]
    waiters = [calls for run in runs for calls in run["calls_of_waiters"]] or [[]]
    in_scripts = max(min(map(sum, waiters)), statistics.median_low(sum(calls[:1] + calls[1:][-2:]) for calls in waiters))
    return {"commands per handoff": statistics.median_low(map(len, waiters)), "in scripts per handoff": in_scripts}


def violations(counts: dict[str, float], limits: dict[str, int]) -> list[str]:
    errors = [f"{what}: {counts[what]:.2f}, but the limit is {limit}" for what, limit in limits.items() if round(counts[what]) > limit]
    return errors + [f"{what}: nothing was counted" for what, limit in limits.items() if limit and not counts[what]]


def round_trips() -> None:
    command = [f"{A.cache}/env/ours-py/bin/python", "-B", f"{BENCH}/round_trips.py", "--json"]
    for backend, counts in json.loads(subprocess.check_output(command)).items():
        save("quorlock-py", f"round_trips.{backend}", {**counts, "errors": violations(counts, LIMITS[backend])})


def imports() -> None:
    program = (
        "import sys; bare = set(sys.modules); import quorlock\n"
        "with quorlock.Client(sys.argv[1]).lock('costs'): print(*sys.modules.keys() - bare)"
    )
    modules = subprocess.check_output([f"{A.cache}/env/ours-py/bin/python", "-c", program, f"redis://127.0.0.1:{S[0].port}"], text=True).split()
    counts: dict[str, float] = {"modules": len(modules), "asyncio": modules.count("asyncio")}
    save("quorlock-py", "imports", {**counts, "errors": violations(counts, LIMITS["imports"])})


def small_crowds() -> None:
    command = [f"{A.cache}/env/ours-py/bin/python", "-B", f"{BENCH}/crowds.py", "--small", "backends", "order", "locks", "restart"]
    failed = subprocess.run(command).returncode
    save("quorlock-py", "crowds", {"errors": ["crowds.py --small failed: see its output above"] if failed else []})


def costs() -> None:
    counter = Path(A.tmp, "allocations")
    counter.write_bytes(bytes(8))
    counting = {"LD_PRELOAD": f"{A.cache}/bin/allocations.so", "ALLOCATIONS": str(counter)}
    for peer in (peer for peer in PEERS if "costs" in PEERS[peer]["tests"]):
        with workers(1, peer, [S[0].port], env=counting) as (worker,):
            worker.ask(cmd="pairs", n=PAIRS, tasks=1, key="costs", ttl_ms=TTL)
            runs = [count(worker, counter) for _ in range(5)]
            # A busy machine only adds to the counts.
            least = {what: min(run[what] for run in runs) for what in runs[0]}
            least |= count_handoff(worker)
        if "allocations" not in LIMITS[peer]:
            del least["allocations"]
        save(peer, "costs", {**least, "errors": violations(least, LIMITS["every worker"] | LIMITS[peer])})
    # Round trips are a property of the core, so one language is enough.
    if "quorlock-py" in PEERS:
        imports()
        round_trips()
        # `make bench` runs them at full size instead.
        if A.quick:
            small_crowds()
