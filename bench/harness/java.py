"""quorlock for Java beside Redisson's locks: warm JVMs take turns, in each CPU placement."""
import collections
import contextlib
import random
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .contend import contend
from .jit import jit_ms, warm_up
from .machine import log, measured, med
from .options import ALL_PEERS, PEERS, TTL, A
from .placement import CLIENT_CORES, placed
from .results import path, save
from .servers import S
from .time_limit import until_time_limit
from .worker import Hung, Worker

Figures = dict[str, Any]

RIVALS = [peer for peer, entry in ALL_PEERS.items() if "java" in entry["tests"] and not entry.get("ours")]
WAITERS = 10 if A.quick else 100
HANDOFFS = 3 if A.quick else 15
TURNS = 1 if A.quick else 2 * A.rounds
# Redisson's watchdog timers outlive a release by up to 10 s, and then renew whichever locks are held. Those of the warm-up must expire
# first, or their commands would count against Redisson.
SETTLE_S = 0 if A.quick else 11
TIMES = ("pair_us", "handoff_us", "queue_handoff_us")


def turn(w: Worker) -> Figures:
    """Time a short burst of each scenario."""
    compiled, started = jit_ms(w), time.monotonic()
    pairs = w.ask(cmd="pairs", n=A.pairs // 5, tasks=1, key="pair", ttl_ms=TTL)
    handoffs = w.ask(cmd="handoffs", n=HANDOFFS, tasks=1, key="handoff", ttl_ms=TTL, wait_us=15_000)
    queue = contend([w], S[:1], "queue", WAITERS, "drain", 0, stagger_us=300, gate_ms=50)
    return {"pair_us": med(pairs["lat_us"]), "handoff_us": med(handoffs["lat_us"]), "queue_handoff_us": queue.get("gap_p50"),
            "jit_share": (jit_ms(w) - compiled) / 1000 / (time.monotonic() - started),
            "other_cores_busy": queue["other_cores_busy"], "violations": queue["violations"],
            "errors": [*(text for _, text in pairs["errors"] + handoffs["errors"]), *queue["fail_kinds"]]}


def count_commands(w: Worker) -> Figures:
    """Count what the client sends for each waiter, including subscriptions. Keep-alive PINGs are independent of the waiters."""
    run = contend([w], S[:1], "queue", WAITERS, "drain", 0, monitor=True)
    sent = {command: n for command, n in run["sent"].items() if command != "ping"}
    return {"sent": sent, "commands": sum(sent.values()) / WAITERS, "in_scripts": sum(run["inner"].values()) / WAITERS,
            "violations": run["violations"], "errors": list(run["fail_kinds"])}


def ratio_to_best(figure: str, own: Sequence[Figures], runs: dict[str, list[Figures]]) -> float | None:
    """Return a figure as a multiple of the best rival's. It compares runs of the same turn, because the machine's speed drifts."""
    ratios = [med([a[figure] / b[figure] for a, b in zip(own, runs.get(rival, ()), strict=False) if a[figure] and b[figure]])
              for rival in RIVALS]
    return max(ratios) if all(ratios) else None


def trend(figure: str, runs: Sequence[Figures]) -> float | None:
    """Return the median of the later half of the turns as a multiple of that of the earlier half. It is near 1 after the warm-up."""
    half = len(runs) // 2
    earlier, later = (med([run[figure] for run in part]) for part in (runs[:half], runs[half:]))
    return later / earlier if earlier and later else None


def summary(peer: str, timed: dict[str, list[Figures]], counted: dict[str, list[Figures]]) -> Figures:
    runs, counts = timed[peer], counted[peer]
    errors = [error for run in runs + counts for error in run["errors"]]
    return {"runs": runs, "counted_runs": counts, "errors": sorted(set(errors)), "failed": len(errors),
            "violations": sum(run["violations"] for run in runs + counts),
            **{figure: med([run[figure] for run in runs]) for figure in (*TIMES, "jit_share", "other_cores_busy")},
            **{figure: med([run[figure] for run in counts]) for figure in ("commands", "in_scripts")},
            **{f"{figure}_trend": trend(figure, runs) for figure in TIMES},
            **{f"{figure}_x": ratio_to_best(figure, runs, timed) for figure in TIMES},
            "commands_x": ratio_to_best("commands", counts, counted)}


def compare(workers: Sequence[Worker]) -> None:
    warm_ups = warm_up(workers, WAITERS)
    time.sleep(SETTLE_S)
    counted = {w.peer: [count_commands(w)] for w in workers}
    for placement in CLIENT_CORES:
        timed: dict[str, list[Figures]] = collections.defaultdict(list)
        with placed(placement, S[0].p.pid, [w.p.pid for w in workers]):
            for _ in until_time_limit(range(TURNS)):
                for w in random.sample(workers, len(workers)):
                    timed[w.peer].append(turn(w))
        for w in workers:
            save(w.peer, f"java.{placement}", {"info": w.info, **warm_ups[w.peer], **summary(w.peer, timed, counted),
                                               "cold_jvms": sum(not each["warm"] for each in warm_ups.values())})
        log("java", placement)


def java() -> None:
    peers = [peer for peer in PEERS if "java" in PEERS[peer]["tests"]]
    if not peers:
        return
    # The figures are comparable only within one run, so none of an earlier run may stay in the table.
    for earlier in Path(A.out).glob(Path(path("*", "java*")).name):
        earlier.unlink()
    with measured(), contextlib.ExitStack() as stack:
        try:
            workers = [stack.enter_context(contextlib.closing(Worker(peer, [S[0].port]))) for peer in peers]
            for w in workers:
                w.info = w.recv(90)["info"]  # JVMs that start together on a busy machine need longer than `ready` allows.
            compare(workers)
        except Hung as e:
            save("harness", "javanote", {"errors": [str(e)]})
