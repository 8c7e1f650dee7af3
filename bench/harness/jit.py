"""Warm-up of JVM workers, until the JIT compiler has finished with the code that the test `java` times."""
import collections
import time
from collections.abc import Iterator, Sequence
from typing import Any

from .machine import log, now
from .options import TTL, A
from .worker import Worker

# HotSpot's optimizing compiler, C2, takes a method after 5,000 calls, or later while its queue is long.
MIN_CALLS = 15_000
BATCH = 32 if A.quick else 2000
# A JVM is warm once it spends less than this share of a batch's time compiling.
MAX_JIT_SHARE = 0.05
TIME_LIMIT_S = 900 if A.full else 230


def jit_ms(worker: Worker) -> int:
    """Return the time that the worker's JVM has spent compiling since it started."""
    return int(worker.ask(cmd="jit")["jit_ms"])


def batch(waiters: int) -> Iterator[dict[str, Any]]:
    """Yield the commands of one batch. Handoffs are mostly waiting, so many run concurrently."""
    yield {"cmd": "pairs", "n": BATCH, "tasks": 2}
    yield {"cmd": "handoffs", "n": BATCH, "tasks": 16, "wait_us": 15_000}
    for _ in range(BATCH // 500):
        start = now()
        yield {"cmd": "contend", "mode": "drain", "ids": list(range(waiters)), "hold_us": 0, "start_ns": start + 10_000_000,
               "stagger_us": 300, "gate_ns": start + 100_000_000}


def warm_up(workers: Sequence[Worker], waiters: int) -> dict[str, dict[str, Any]]:
    """Run batches on all workers concurrently, until each is warm or the time is up. Return what each peer did."""
    calls: dict[str, collections.Counter[str]] = {w.peer: collections.Counter() for w in workers}
    cold, deadline = list(workers), time.monotonic() + TIME_LIMIT_S
    while cold and time.monotonic() < deadline:
        compiled, started = {w: jit_ms(w) for w in cold}, time.monotonic()
        for command in batch(waiters):
            for w in cold:
                w.send(**command, key=f"warm-{w.peer}", ttl_ms=TTL, max_ms=10_000)
            for w in cold:
                reply = w.recv(60)
                calls[w.peer][command["cmd"]] += len(reply.get("lat_us", ()))
                if errors := reply.get("errors") or reply.get("fails"):
                    log(f"java warm-up: {w.peer} had {len(errors)} errors, such as {errors[0][-1]}")
        shares = {w: (jit_ms(w) - compiled[w]) / 1000 / (time.monotonic() - started) for w in cold}
        log("java warm-up:", "; ".join(f"{w.peer} {calls[w.peer]['handoffs']} handoffs, {shares[w]:.0%} compiling" for w in cold))
        cold = [w for w in cold if shares[w] >= MAX_JIT_SHARE or min(calls[w.peer]["pairs"], calls[w.peer]["handoffs"]) < MIN_CALLS]
        if A.quick:
            break
    return {w.peer: {"warm": w not in cold, "warm_up_pairs": calls[w.peer]["pairs"], "warm_up_handoffs": calls[w.peer]["handoffs"]}
            for w in workers}
