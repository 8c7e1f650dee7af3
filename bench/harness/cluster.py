"""The test `cluster` (M7): how throughput on many names scales with the primaries, and whether clients or servers run out of CPU."""
import collections
import contextlib
import random
import time
from collections.abc import Iterator
from typing import Any

from .machine import log, measured, med
from .options import PEERS, TTL, A
from .results import save
from .servers import Server, free_base_port
from .worker import Hung, workers

PRIMARIES = (1, 2, 4)
PROCESSES, TASKS = 4, 32


@contextlib.contextmanager
def cluster(count: int) -> Iterator[list[Server]]:
    """Run a cluster of this many primaries, which share the slots evenly."""
    base = free_base_port()
    nodes = [Server(base + i, A.tmp, "--cluster-enabled", "yes", "--cluster-config-file", f"nodes-{base + i}.conf") for i in range(count)]
    try:
        for i, node in enumerate(nodes):
            node.start()
            node.cmd("CLUSTER", "ADDSLOTSRANGE", 16384 * i // count, 16384 * (i + 1) // count - 1)
            node.cmd("CLUSTER", "SET-CONFIG-EPOCH", i + 1)
            nodes[0].cmd("CLUSTER", "MEET", "127.0.0.1", node.port)
        well = ("cluster_state:ok", f"cluster_size:{count}")
        while not all(said in node.cmd("CLUSTER", "INFO") for node in nodes for said in well):
            time.sleep(0.05)
        yield nodes
    finally:
        for node in nodes:
            node.kill()


def run(peer: str, nodes: list[Server]) -> dict[str, Any]:
    with workers(PROCESSES, peer, [nodes[0].port]) as ws:
        for w in ws:
            w.ask(cmd="pairs", n=TASKS * 20, tasks=TASKS, key="warm", ttl_ms=TTL)
        before = [node.cpu_us() for node in nodes]
        for i, w in enumerate(ws):
            w.send(cmd="pairs", n=10**6, tasks=TASKS, key=f"m7:{i}", ttl_ms=TTL, max_ms=3000)
        answers = [w.recv(30) for w in ws]
        spent = [node.cpu_us() - cpu for node, cpu in zip(nodes, before, strict=True)]
    wall = max(a["wall_us"] for a in answers)
    return {"pairs_s": sum(len(a["lat_us"]) for a in answers) / wall * 1e6, "client_cores": sum(a["cpu_us"] for a in answers) / wall,
            "busiest_server": max(spent) / wall, "servers_cores": sum(spent) / wall, "errors": [a["errors"][:1] for a in answers if a["errors"]]}


def m7() -> None:
    names = [p for p in PEERS if "M7" in PEERS[p]["tests"]]
    found = collections.defaultdict(list)
    for r in range(A.rounds):
        for count in random.sample(PRIMARIES, len(PRIMARIES)):
            with cluster(count) as nodes:
                for peer in random.sample(names, len(names)):
                    with contextlib.suppress(Hung), measured():
                        found[peer, count].append(run(peer, nodes))
        log("M7 round", r + 1)
    for (peer, count), runs in found.items():
        save(peer, f"M7.{count}", {"runs": runs, **{k: med([x[k] for x in runs]) for k in runs[0] if k != "errors"}})
