"""A pair and a handoff through a proxy that adds 1 ms to each round trip."""
import collections
import random
from typing import Any

from proxy import with_latency

from .contend import contend, fold, ratio, timed
from .contended import FEW_ROUNDS, ROUNDS, warm
from .machine import log, measured, med, pct
from .options import PEERS, TTL, A, is_other_library
from .results import save
from .servers import S
from .time_limit import until_time_limit
from .worker import Hung, workers

WAITERS, HOLD_US = 8, 10_000


def run(peer: str, port: int) -> dict[str, Any]:
    with measured(), workers(1, peer, [port]) as (worker,):
        warm([worker], WAITERS)
        result: dict[str, Any] = contend([worker], S[:1], "latency", WAITERS, "drain", HOLD_US)
        # The handoff baseline has no uncontended pair.
        if not PEERS[peer].get("seed_list"):
            pairs = worker.ask(cmd="pairs", n=A.pairs // 10, tasks=1, key="latency", ttl_ms=TTL, max_ms=2000)
            result |= {"pair_p50": pct(pairs["lat_us"], 50), "errors": pairs["errors"][:3]}
    return result


def latency() -> None:
    peers = [peer for peer in PEERS if "latency" in PEERS[peer]["tests"]]
    runs = collections.defaultdict(list)
    with with_latency(S[0].port) as port:
        for number in range(ROUNDS):
            due = [peer for peer in peers if number < FEW_ROUNDS or peer == "floor-rust" or not is_other_library(peer)]
            for peer in until_time_limit(random.sample(due, len(due))):
                try:
                    runs[peer].append({**run(peer, port), "round": number})
                except Hung as error:
                    runs[peer].append({"error": str(error), "round": number})
            log("latency round", number + 1)
    for peer, own in runs.items():
        pair = {"pair_p50": med([each.get("pair_p50") for each in timed(own)]), "pair_x": ratio(own, runs.get("floor-rust", []), "pair_p50")}
        save(peer, "latency", {**fold(own, runs.get("floor-blpop")), **pair})
