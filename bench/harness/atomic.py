"""Atomic updates in Rust: each verb beside the same thing done with the redis crate alone, in one process, in turn."""
from .machine import busy_ticks, log, measured, med, pct
from .options import PEERS, A
from .results import save
from .servers import S
from .time_limit import until_time_limit
from .worker import Hung, workers


def atomic():
    for peer in [p for p in PEERS if "atomic" in PEERS[p]["tests"]]:
        runs = []
        for r in until_time_limit(range(A.rounds)):
            S[0].cmd("FLUSHALL")
            try:
                with measured(), workers(1, peer, [S[0].port]) as (w,):
                    b0 = busy_ticks()
                    verbs = w.ask(cmd="verbs", n=A.pairs // 3)
                    runs.append({"busy": busy_ticks() - b0, "verbs": {v: {way: pct(us, 50) for way, us in d.items()} for v, d in verbs.items()}})
            except Hung as e:
                runs.append({"error": str(e)})
            log("atomic round", r + 1)
        ok = [run["verbs"] for run in runs if "verbs" in run]
        for verb in ok[0] if ok else ():
            rows = [run[verb] for run in ok]
            save(peer, f"atomic.{verb}", {
                "runs": rows,
                **{way.replace(" ", "_"): med([row[way] for row in rows]) for way in rows[0]},
                "blocking_x": med([row["blocking"] / row["raw blocking"] for row in rows]),
                "async_x": med([row["async"] / row["raw async"] for row in rows]),
                **{f"{way}_fenced_x": med([run[verb][way] / run["fenced_update"][way] for run in ok])
                   for way in ("blocking", "async") if verb == "eval"},
            })
        if len(ok) < len(runs):
            save(peer, "atomic.note", {"errors": [run["error"] for run in runs if "error" in run]})
