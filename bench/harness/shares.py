"""A breakdown of CPU time: the client and the server, each in user space and in the kernel."""
import collections
import os
from collections.abc import Callable
from pathlib import Path

from .contend import contend
from .machine import measured, med
from .options import LOOP_MS, PEERS, TTL, A
from .results import save
from .servers import S
from .worker import Worker, workers

SHARES = ("client", "its kernel", "server", "the server's kernel")
LASTS_MS = 100 if A.quick else LOOP_MS


def pairs(worker: Worker, tasks: int) -> int:
    return len(worker.ask(cmd="pairs", n=200_000, tasks=tasks, key="shares", ttl_ms=TTL, max_ms=LASTS_MS)["lat_us"])


def handoffs(worker: Worker) -> int:
    return int(contend([worker], S[:1], "shares", 10, "loop", 0, duration_ms=LASTS_MS)["grants"])


# Each operation has the test whose peers support it, and a function that runs it and returns how often it ran.
WORK: dict[str, tuple[str, Callable[[Worker], int]]] = {
    "pair": ("M1", lambda worker: pairs(worker, 1)),
    "pair of 64": ("M1", lambda worker: pairs(worker, 64)),
    "hand-over": ("M2", handoffs),
}


def spent_us(worker: Worker) -> list[float]:
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in (worker.p.pid, S[0].p.pid))
    return [int(ticks) * 1e6 / os.sysconf("SC_CLK_TCK") for stat in stats for ticks in stat[11:13]]


def shares() -> None:
    runs = collections.defaultdict(list)
    for peer in [peer for peer in PEERS if "shares" in PEERS[peer]["tests"]] * A.rounds:
        with measured(), workers(1, peer, [S[0].port]) as (worker,):
            for name, (metric, work) in WORK.items():
                if metric in PEERS[peer].get("floor", PEERS[peer]["tests"]):
                    before, done, after = spent_us(worker), work(worker), spent_us(worker)
                    runs[peer, name].append([(end - begin) / max(done, 1) for begin, end in zip(before, after, strict=True)])
    for (peer, name), rounds in runs.items():
        save(peer, f"shares.{name}", {share: med([each[at] for each in rounds]) for at, share in enumerate(SHARES)})
