"""M1: one task alone, and 64 that do not meet."""
import collections
import contextlib
import random
import subprocess
from collections.abc import Callable

from . import bare_client, commands
from .machine import awake, log, measured, med, pct
from .options import PEERS, SHORT, TTL, A
from .results import save
from .servers import Monitor, S
from .time_limit import until_time_limit
from .worker import Hung, Worker, workers

BURSTS = 1 if A.quick else 10
FIGURES = ("p50", "awake_p50", "p99", "pairs_s", "cpu_us", "srv_us", "c64_pairs_s", "c64_cpu_us", "c64_p99", "bare_pairs_s", "bare_x")
# The multiples of the baseline, and the figure of each.
RATIOS = {"p50_x": "p50", "c64_x": "c64_pairs_s", "cpu_x": "cpu_us", "awake_x": "awake_p50", "srv_x": "srv_us"}


def redis_benchmark(port, c, n):
    s = S[0]
    sha = s.cmd("SCRIPT", "LOAD", "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end")
    res = {}
    for name, cmd in (("set", ["set", "k:__rand_int__", "v", "nx", "px", "10000"]), ("evalsha", ["evalsha", sha, "1", "k:__rand_int__", "v"])):
        o = subprocess.run(["redis-benchmark", "-p", str(port), "-c", str(c), "-n", str(n), "-r", "100000000", "--csv", *cmd],
                           capture_output=True, text=True).stdout.splitlines()[-1]
        f = [x.strip('"') for x in o.split('","')]
        res[name] = {"rps": float(f[1]), "p50_ms": float(f[4]), "p99_ms": float(f[6])}
    res["pair_us"] = 1e6 * (1 / res["set"]["rps"] + 1 / res["evalsha"]["rps"])
    return res


def outer_share(w, srv):
    """By command, which part of its calls in a pair does not come from inside a script (whose time includes them)."""
    mon = Monitor(srv)
    w.ask(cmd="pairs", n=10, tasks=1, key="warm", ttl_ms=TTL)
    seen = commands.count(commands.parse(mon.end()))
    return {c: n / (n + seen["inner"].get(c, 0)) for c, n in seen["sent"].items()}


def references(peer: str) -> dict[str, tuple[str, str]]:
    """Return the peers that this one is compared with, apart from the baseline, each with the figure, by the key of the ratio."""
    if peer.startswith("quorlock-py"):
        return {"c_x": ("quorlock-c-before" if peer.endswith("-before") else "quorlock-c", "p50_x")}
    if peer.startswith("threads-"):
        return {"default_x": (peer.replace("threads-", "quorlock-"), "p50_x")}
    return {"redlock_x": ("redlock5", "p50_x"), "c64_redlock_x": ("redlock5", "c64_x")} if peer.startswith("quorlock-node") else {}


def alone(w: Worker, share: dict[str, float]) -> dict:
    S[0].cmd("CONFIG", "RESETSTAT")
    a = w.ask(cmd="pairs", n=A.pairs // BURSTS, tasks=1, key="m1", ttl_ms=TTL, max_ms=400)
    n = len(a["lat_us"])
    if not n:
        raise Hung(f"no pair succeeded: {a['errors'][:1]}")
    server_us = sum(us * share.get(c.split("|")[0], 0) for c, us in S[0].stats("usec").items())
    return {"p50": pct(a["lat_us"], 50), "p99": pct(a["lat_us"], 99), "pairs_s": n / a["wall_us"] * 1e6, "cpu_us": a["cpu_us"] / n,
            "srv_us": server_us / n, "errors": a["errors"][:3]}


def alone_on_awake_cores(w: Worker, share: dict[str, float]) -> dict:
    burst = alone(w, share)
    return {"awake_p50": burst["p50"], "errors": burst["errors"]}


def together(w: Worker, _: dict[str, float]) -> dict:
    repeats = max(10, A.pairs // 64)
    b = w.ask(cmd="pairs", n=64 * repeats, tasks=64, key="m1c", ttl_ms=TTL, max_ms=4000)
    n = len(b["lat_us"])
    figures = {"c64_pairs_s": n / b["wall_us"] * 1e6, "c64_cpu_us": b["cpu_us"] / max(1, n), "c64_p99": pct(b["lat_us"], 99),
               "errors": b["errors"][:3]}
    if w.peer.startswith("quorlock-rust"):
        bare = bare_client.pairs_per_second(S[0], bare_client.record(w, S[0], 64), repeats)
        figures |= {"bare_pairs_s": bare, "bare_x": figures["c64_pairs_s"] / bare}
    return figures


def run_round(names: list[str], runs: dict[str, list[dict]]) -> None:
    """Start every peer's worker, and let them take turns.

    A shared machine changes its speed within seconds. So a turn is a short burst, and is compared with one of the baseline just before it.
    """
    ready: dict[str, tuple[Worker, dict[str, float]]] = {}

    def turn(measure: Callable[..., dict], peer: str) -> dict:
        """Return the peer's figures, or none if it has failed, now or earlier in this round."""
        try:
            return {**measure(*ready[peer]), "info": ready[peer][0].info} if peer in ready else {}
        except Hung as e:
            runs[peer].append({"error": str(e)})
            del ready[peer]
            return {}

    def take_turns(measure: Callable[..., dict], times: int) -> None:
        for peer in (peer for _ in range(times) for peer in random.sample(list(ready), len(ready))):
            floor = turn(measure, "floor-rust")
            if own := floor if peer == "floor-rust" else turn(measure, peer):
                runs[peer].append({**own, **{ratio: own[figure] / floor[figure] for ratio, figure in RATIOS.items() if floor.get(figure)}})

    with measured(), contextlib.ExitStack() as stack:
        for peer in names:
            try:
                (w,) = stack.enter_context(workers(1, peer, [S[0].port]))
                w.ask(cmd="pairs", n=600, tasks=1, key="warm", ttl_ms=TTL, max_ms=2000)
                ready[peer] = w, outer_share(w, S[0])
            except Hung as e:
                runs[peer].append({"error": str(e)})
        take_turns(alone, BURSTS)
        with contextlib.nullcontext() if A.quick else awake():
            take_turns(alone_on_awake_cores, BURSTS)
        # The first turn opens the connections of the peers that have a pool, and is not counted.
        take_turns(lambda w, _: {"errors": w.ask(cmd="pairs", n=640, tasks=64, key="warm", ttl_ms=TTL)["errors"][:3]}, 1)
        take_turns(together, 1 if A.quick else 2)


def m1():
    names = [p for p in PEERS if "M1" in PEERS[p]["tests"]]
    acc = collections.defaultdict(list)
    rb = []
    for r in until_time_limit(range(A.rounds)):
        if not A.quick:
            with measured():
                rb.append({"c1": redis_benchmark(S[0].port, 1, 2000 if SHORT else 20000), "c64": redis_benchmark(S[0].port, 64, 20000 if SHORT else 50000)})
        run_round(names, acc)
        log("M1 round", r + 1)
    medians = {peer: {k: med([x.get(k) for x in runs]) for k in (*FIGURES, *RATIOS)} for peer, runs in acc.items()}
    for peer, runs in acc.items():
        d = {"runs": runs, "info": next((x["info"] for x in runs if "info" in x), None), **medians[peer]}
        for k, (other, figure) in references(peer).items():
            d[k] = d[figure] / theirs if d[figure] and (theirs := medians.get(other, {}).get(figure)) else None
        save(peer, "M1", d)
        if errors := [x["error"] for x in runs if "error" in x]:
            save(peer, "M1note", {"errors": errors})
    if rb:
        save("redis-benchmark", "M1", {"runs": rb, "c1_pair_us": med([x["c1"]["pair_us"] for x in rb]),
                                       "c64_pairs_s": med([1e6 / x["c64"]["pair_us"] for x in rb])})
