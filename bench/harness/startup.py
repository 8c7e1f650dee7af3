"""The time from the start of a process until it holds a lock, which a cron job or a short script pays on every run."""
import collections
import os
import random
import signal
import subprocess
import threading
import time

from .machine import measured, med
from .options import PEERS, A
from .results import save
from .servers import S
from .time_limit import until_time_limit
from .worker import launch_settings

RUNS_PER_ROUND = 4
TIMEOUT_S = 30
# The bare interpreter that a peer's program runs on.
INTERPRETERS = {"quorlock-py": "floor-py", "quorlock-cli-wheel": "floor-py", "redis-py": "floor-py",
                "quorlock-node": "floor-node", "redlock5": "floor-node"}


def run(peer: str) -> dict[str, float | str]:
    """Run the peer's program, which prints a line once it holds the lock, and then releases it."""
    argv, env = launch_settings(peer, "startup", TMP=A.tmp, URL=f"redis://127.0.0.1:{S[0].port}")
    started = time.perf_counter()
    # In its own process group, so that a timeout also ends the child of `flock` or `quorlock run`.
    with subprocess.Popen(argv, stdout=subprocess.PIPE, env=env, process_group=0) as process:
        assert process.stdout is not None
        # `wait` with a timeout may poll, which is too coarse.
        timeout = threading.Timer(TIMEOUT_S, os.killpg, (process.pid, signal.SIGKILL))
        timeout.start()
        line, held = process.stdout.readline(), time.perf_counter()
        status, ended = process.wait(), time.perf_counter()
        timeout.cancel()
    if line != b"held\n" or status != 0:
        return {"error": f"printed {line!r} and exited with {status}"}
    return {"held_ms": (held - started) * 1000, "exit_ms": (ended - started) * 1000}


def startup() -> None:
    peers = [peer for peer in PEERS if "startup" in PEERS[peer]["tests"]]
    runs = collections.defaultdict(list)
    for _ in until_time_limit(range(A.rounds * RUNS_PER_ROUND)):
        for peer in random.sample(peers, len(peers)):
            with measured():
                runs[peer].append(run(peer))
    for peer, own in runs.items():
        figures = {figure: med([each.get(figure) for each in own]) for figure in ("held_ms", "exit_ms")}
        bare = med([each.get("held_ms") for each in runs.get(INTERPRETERS.get(peer.removesuffix("-before"), ""), [])])
        save(peer, "startup", {"runs": own, **figures, "interpreter_x": figures["held_ms"] / bare if figures["held_ms"] and bare else None})
