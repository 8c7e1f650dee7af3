"""What one process costs while it holds many leases: its CPU time and memory, and the load on the server."""
import re
import time
from pathlib import Path
from typing import Any

from .machine import log, measured
from .options import PEERS, A
from .results import save
from .servers import S
from .time_limit import until_time_limit
from .worker import Hung, Worker, workers

COUNTS = (100, 1000) if A.quick else (1000, 10_000, 100_000)
# The default TTL, except in the smoke test. Each count is observed for one renewal interval, in which every lease is renewed once.
TTL_MS = 6000 if A.quick else 30_000
INTERVAL_S = TTL_MS / 3000
# The figures that must not grow faster than the number of leases.
LINEAR = ("client_cores", "memory_mb", "commands_s", "server_cores")


def resident_mb(worker: Worker) -> float:
    return int(re.findall(r"^VmRSS:\s+(\d+) kB", Path(f"/proc/{worker.p.pid}/status").read_text(), re.M)[0]) * 1024 / 1e6


def hold(worker: Worker, count: int, key: str) -> float:
    """Make the worker acquire `count` more leases, and return its CPU time so far in µs."""
    return float(worker.ask(timeout=120, cmd="hold", n=count, key=key, ttl_ms=TTL_MS)["process_cpu_us"])


def observe(worker: Worker) -> dict[str, float]:
    S[0].cmd("CONFIG", "RESETSTAT")
    started, client_us, server_us = time.monotonic(), hold(worker, 0, ""), S[0].cpu_us()
    time.sleep(INTERVAL_S)
    client_us, server_us = hold(worker, 0, "") - client_us, S[0].cpu_us() - server_us
    commands, seconds = sum(calls for name, calls in S[0].stats().items() if name.startswith("eval")), time.monotonic() - started
    return {"client_cores": client_us / 1e6 / seconds, "server_cores": server_us / 1e6 / seconds, "commands_s": commands / seconds}


def run(peer: str) -> dict[str, Any]:
    with measured(), workers(1, peer, [S[0].port]) as (worker,):
        worker.ask(cmd="pairs", n=640, tasks=64, key="warm", ttl_ms=TTL_MS)
        empty_mb, held, rows = resident_mb(worker), 0, []
        for count in COUNTS:
            hold(worker, count - held, f"held:{count}")
            held = count
            rows.append({"leases": count, **observe(worker), "memory_mb": resident_mb(worker) - empty_mb})
        # The release of a lease that was lost fails.
        errors = worker.ask(timeout=120, cmd="release_held")["errors"]
    *_, fewer, most = rows
    growth = {f"{figure}_growth": most[figure] / most["leases"] / (fewer[figure] / fewer["leases"]) for figure in LINEAR if fewer[figure] > 0}
    return {"rows": rows, "failed": len(errors), "errors": errors[:3], **growth}


def many_leases() -> None:
    for peer in until_time_limit(peer for peer in PEERS if "many-leases" in PEERS[peer]["tests"]):
        try:
            save(peer, "many-leases", run(peer))
        except Hung as error:
            save(peer, "many-leases.note", {"errors": [str(error)]})
        S[0].cmd("FLUSHALL")
        log("many-leases", peer)
