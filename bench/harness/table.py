"""The results as tables."""
import os

from .aims import AIMS, verdict
from .java import TIMES
from .names import label_headings
from .options import ALL_PEERS, CLIENTS, A
from .results import load
from .shares import SHARES
from .uncontended import references

FAULTS = ("up", "hung1", "killed1", "killed2", "killed3", "hung3")


def fmt(x, digits=0):
    if x is None:
        return "-"
    if isinstance(x, float):
        return f"{x:,.{digits}f}"
    return str(x)


def fmt_ms(us, digits=0):
    return fmt(us and us / 1000, digits)


def tab(title, head, rows):
    """`head`: the titles of the columns, parted by bars."""
    if not rows:
        return []
    head = [x.strip() for x in head.split("|")]
    return ["", f"### {title}", "", *(f"| {' | '.join(r)} |" for r in (head, ["---"] * len(head), *rows))]


def m1(results):
    d = results.get(("redis-benchmark", "M1"))
    if d:
        yield (f"redis-benchmark baseline: SET NX PX + EVALSHA pair {d['c1_pair_us']:.0f} us at 1 connection; "
               f"{d['c64_pairs_s']:,.0f} pairs/s at 64 connections")
    found = sorted(((d["p50"], p, d) for (p, m), d in results.items() if m == "M1" and d.get("p50")), key=lambda x: x[0])
    yield from tab(
        "Uncontended acquire+release, one server",
        "peer | p50 us | x baseline | cores awake: p50 us | x baseline | p99 us | pairs/s | client CPU us/pair | x baseline | server us/pair | x baseline"
        " | 64 tasks: pairs/s | x baseline | x bare client | x redlock | 64: CPU us/pair | p50 x C | x redlock | x one thread | aim",
        [[p, fmt(d["p50"]), fmt(d["p50_x"], 2), fmt(d.get("awake_p50")), fmt(d.get("awake_x"), 2), fmt(d["p99"]), fmt(d["pairs_s"]),
          fmt(d["cpu_us"]), fmt(d["cpu_x"], 1), fmt(d["srv_us"], 1), fmt(d.get("srv_x"), 1),
          fmt(d["c64_pairs_s"]), fmt(d["c64_x"], 2), fmt(d.get("bare_x"), 2), fmt(d.get("c64_redlock_x"), 2), fmt(d["c64_cpu_us"]), fmt(d.get("c_x"), 2),
          fmt(d.get("redlock_x"), 2), fmt(d.get("default_x"), 2),
          aim(p, "M1", d)[1] if all(d.get(ratio) for ratio in ("p50_x", *references(p))) else ""] for _, p, d in found])


def aim(p, metric, figures):
    """The last cells of a row: its quiet runs, and whether quorlock reached what it has to."""
    quiet = f"{figures['quiet']} of {figures['timed']}" if figures.get("timed") else "-"
    if A.quick or not ALL_PEERS.get(p, {}).get("ours"):
        return [quiet, ""]
    return [quiet, verdict(f"{metric} {p}" if f"{metric} {p}" in AIMS else metric, figures)]


def found(results, kind):
    """Results of a metric such as M2drain: peer, the rest of the metric's name, the result."""
    for (p, m), d in results.items():
        name, *rest = m.split(".")
        if name == kind:
            yield p, rest, d


def m2(results):
    for hold in ("hold0", "hold30"):
        yield from tab(
            f"Drain, 100 waiters once each, {hold[4:]} ms hold (x: multiple of the BLPOP baseline in the same round)",
            "peer | variant | layout | handoffs | failed | violations | order tau | handoffs/s | x | gap p50 ms | x | gap p99 ms"
            " | commands/handoff | periodic checks | setup | in scripts | client CPU us/handoff | quiet runs | aim",
            [[p, *names, fmt(d["handovers"]), fmt(d["failed"]), fmt(d["violations"]), fmt(d["tau"], 3), fmt(d["handovers_s"], 1),
              fmt(d["handovers_s_x"], 2), fmt_ms(d["gap_p50"], 2), fmt(d["gap_p50_x"], 2), fmt_ms(d["gap_p99"], 1),
              fmt(d.get("sent_per_handover"), 2), fmt(d.get("looks")), fmt(d.get("setup")), fmt(d.get("inner_per_handover"), 1),
              fmt(d["cpu_us_per_handover"]), *aim(p, "M2drain", d)] for p, (*names, at), d in found(results, "M2drain") if at == hold])
    for hold in ("hold0", "hold30"):
        yield from tab(
            f"Loop, 100 waiters acquire repeatedly, {hold[4:]} ms hold",
            "peer | variant | layout | grants/s | to another waiter/s | starved of 100 | largest share | Jain | wait p50 ms | wait max ms"
            " | max/p50 | commands/grant, including scripts | failed | violations | quiet runs | aim",
            [[p, *names, fmt(d["grants_s"]), fmt(d["handovers_s"]), fmt(d["starved"]), fmt(d["max_share"], 2), fmt(d["jain"], 3),
              fmt(d["wait_p50_ms"], 1), fmt(d["wait_max_ms"]), fmt(d["wait_p50_ms"] and d["wait_max_ms"] / d["wait_p50_ms"], 1),
              fmt(d["all_per_grant"], 1), fmt(d["failed"]), fmt(d["violations"]), *aim(p, "M2loop", d)]
             for p, (*names, at), d in found(results, "M2loop") if at == hold])
    yield from tab(
        "One waiter behind one holder: release() to the waiter's start",
        "peer | variant | gap p50 ms | x baseline | gap max ms | commands with both releases | failed | quiet runs | aim",
        [[p, v, fmt_ms(d["gap_p50"], 2), fmt(d["gap_p50_x"], 2), fmt_ms(d["gap_max"], 1), fmt(d["sent_each"]), fmt(d["failed"]),
          *aim(p, "M2one", d)] for p, (v,), d in found(results, "M2one")])
    scaled = {(p, *rest): d for p, rest, d in found(results, "M2scale")}
    rows = []
    for (p, v, procs, n), d in sorted(scaled.items(), key=lambda x: (x[0][:2], int(x[0][2]), int(x[0][3]))):
        of_100 = scaled.get((p, v, procs, "100"), {}).get("sent_per_handover")
        mine = d.get("sent_per_handover")
        d = {**d, "of_100": mine / of_100 if mine and of_100 else None}
        rows.append([p, v, procs, n, fmt(mine, 2), fmt(d["of_100"], 2), fmt(d["first"].get("sent_per_handover"), 2), fmt(d.get("looks")),
                     fmt(d["first"].get("setup")), fmt(d["tau"], 3), fmt(d["failed"]), fmt(d["violations"]), aim(p, "M2scale", d)[1]])
    yield from tab(
        "Drain with more waiters, 0 ms: commands (counted, not timed)",
        "peer | variant | processes | waiters | commands/handoff | x 100 waiters | first run | periodic checks | setup | order tau | failed"
        " | violations | aim", rows)


def m3_cell(fault, d):
    if d is None:
        return "-"
    if "error" in d:
        return d["error"]
    if fault.endswith("3"):
        if not d["errors"]:
            return f"SUCCEEDED {d['ok']}"
        us, text = d["errors"][0]
        return f"{text.split(':')[0][:40]} after {us / 1000:.0f} ms"
    cell = fmt_ms(d["p50"], 2)
    if fault != "up" and d["p50"]:
        ratio = f"{d['p50'] / d['before_p50']:.2f}x, " if d["before_p50"] else ""
        cell += f" ({ratio}first {fmt_ms(d['first_us'], 1)})"
    return cell + (f", {d['failed']} of {d['failed'] + d['ok']} failed" if d["failed"] else "")


def m3(results):
    rows = []
    for client in CLIENTS:
        for peer in [*ALL_PEERS, *(f"{name}-before" for name in ALL_PEERS)]:
            found = [results.get((peer, f"M3.{client}.{fault}")) for fault in FAULTS]
            if any(found):
                rows.append([peer, client, *(m3_cell(fault, d) for fault, d in zip(FAULTS, found, strict=True))])
    yield from tab(
        "Redlock over 5 servers: pair p50 in ms (x: multiple of the p50 just before the fault; quorlock with wait = 0)",
        "peer | client | all up | 1 hung | 1 killed | 2 killed | 3 killed | 3 hung", rows)


def m4(results):
    rows = []
    for p, (v,), d in found(results, "M4drain"):
        loop = results.get((p, f"M4loop.{v}"), {})
        worst = {**d, "starved": loop.get("starved"), "wait_max_ms": loop.get("wait_max_ms"),
                 **{k: d[k] + loop.get(k, 0) for k in ("failed", "violations")}}
        rows.append([
            p, v, fmt(d["handovers"]), fmt(d["handovers_s"], 1), fmt_ms(d["gap_p50"], 1), fmt_ms(d["gap_max"]),
            fmt(d.get("sent_per_handover"), 1), fmt(loop.get("grants_s"), 1), fmt(loop.get("handovers_s"), 1),
            fmt(loop.get("starved")), fmt(loop.get("wait_max_ms")), fmt(worst["failed"]), fmt(worst["violations"]), *aim(p, "M4", worst)])
    yield from tab(
        "Redlock contended, 10 processes, 5 servers, hold 0",
        "peer | variant | drain: handoffs | handoffs/s | gap p50 ms | gap max ms | commands/handoff | loop: grants/s"
        " | to another/s | starved | wait max ms | failed | violations | quiet runs | aim", rows)


def given_up(results):
    notes = [f"{p} {m}: {'; '.join(d.get('errors', []))}" for (p, m), d in results.items() if "note" in m]
    if notes:
        yield from ("", "Hung or died (the run was abandoned): " + ". ".join(notes))
    skipped = [test for _, (test,), _ in found(results, "skipped")]
    if skipped:
        yield from ("", f"Reached the time limit and skipped the remaining runs: {', '.join(skipped)}. Tests named in TESTS have no limit.")


def m5(results):
    yield from tab(
        "Holder paused past its TTL",
        "peer | variant | notified, ms after resuming | release result | release took ms | new holder keeps the lock",
        [[p, m.split(".")[1], fmt(d.get("told_ms"), 1), (d.get("release") or d.get("error", "-"))[:70], fmt(d.get("release_ms")),
          fmt(d.get("thief_kept"))] for (p, m), d in results.items() if m.startswith("M5.")])


def m6_failure(run):
    text = (run.get("hung") or run.get("error") or "")[:80]
    after = run.get("error_after_kill_ms")
    return text if after is None else f"{text} ({after:+.0f} ms from the kill)"


def m6(results):
    yield from tab(
        "Server killed and restarted 1 s later under a waiter",
        "peer | variant | recovered | ms after the restart | failures",
        [[p, m.split(".")[1], f"{d['recovered']} of {len(d['runs'])}", fmt(d["after_up_ms"]),
          "; ".join(sorted({m6_failure(run) for run in d["runs"] if not run.get("recovered")}))]
         for (p, m), d in results.items() if m.startswith("M6.")])


def m7(results):
    yield from tab(
        "Names on a cluster, 4 processes with 32 tasks each",
        "peer | primaries | pairs/s | clients, cores | servers, cores | the busiest server",
        [[p, count, fmt(d["pairs_s"]), fmt(d["client_cores"], 2), fmt(d["servers_cores"], 2), fmt(d["busiest_server"], 2)]
         for p, (count,), d in found(results, "M7")])


def article(results):
    yield from tab(
        "Short jobs: 100 concurrent clients, a 300 ms job each",
        "peer | commands/hold | in the first hold | periodic checks | setup | handoffs/s | client CPU, cores | order tau | failed | violations | aim",
        [[p, fmt(d["sent_per_hold"], 2), fmt(d.get("sent_in_first_hold")), fmt(d["looks"]), fmt(d["setup"]), fmt(d["handovers_s"], 2),
          fmt(d["client_cores"], 3), fmt(d["tau"], 3), fmt(d["failed"]), fmt(d["violations"]), aim(p, "article", d)[1]]
         for p, _, d in found(results, "article")])


def atomic(results):
    yield from tab(
        "Atomic updates, the rate limit and the semaphore in Rust, one server, sequential calls: p50 in us (x: multiple of the plain redis crate)",
        "operation | raw, blocking | quorlock, blocking | x | raw, async | quorlock, async | x | aim",
        [[verb, fmt(d["raw_blocking"], 1), fmt(d["blocking"], 1), fmt(d["blocking_x"], 2), fmt(d["raw_async"], 1), fmt(d["async"], 1),
          fmt(d["async_x"], 2), verdict(f"atomic {verb}", d)] for p, (verb,), d in found(results, "atomic") if verb != "note"])


def latency(results: dict) -> list[str]:
    return tab(
        "With 1 ms of latency per round trip; handoff among 8 waiters, 10 ms hold",
        "peer | pair p50 ms | x baseline | handoff p50 ms | x baseline | failed | violations | quiet runs | aim",
        [[p, fmt_ms(d["pair_p50"], 2), fmt(d["pair_x"], 2), fmt_ms(d["gap_p50"], 2), fmt(d["gap_p50_x"], 2), fmt(d["failed"]),
          fmt(d["violations"]), *aim(p, "latency", d)] for p, _, d in found(results, "latency")])


def costs(results):
    counted = ("commands", "arguments", "in scripts", "thread switches", "allocations", "commands per handoff", "in scripts per handoff")
    yield from tab("Operation counts on Redis, per pair unless noted", " | ".join(("peer", *counted)),
                   [[p, *(fmt(d.get(what), 1) for what in counted)] for p, _, d in found(results, "costs")])
    yield from tab("Modules that Python has imported when it holds its first lock", "beyond the bare interpreter | asyncio",
                   [[fmt(d["modules"]), fmt(bool(d["asyncio"]))] for _, _, d in found(results, "imports")])
    yield from tab(
        "Round trips", "backend | pair | pair on a new name | a new client's first pair | of which login | handoff | within one client | status",
        [[backend, *(fmt(d[case], 1) for case in ("pair", "new name", "first pair", "login", "handoff", "local handoff", "status"))]
         for _, (backend,), d in found(results, "round_trips")])


def before_and_after(results: dict) -> list[str]:
    compared = {
        "M1": {"p50_x": "pair p50 x baseline", "c_x": "pair p50 x C", "c64_x": "64 tasks x baseline", "bare_x": "64 tasks x bare client",
               "srv_x": "server x baseline"},
        "startup": {"held_ms": "ms until it holds the lock", "exit_ms": "ms until it has exited"},
        "M2drain": {"handovers_s": "handoffs/s", "handovers_s_x": "handoffs/s x baseline", "inner_per_handover": "in scripts per handoff"},
        "java": {"pair_us": "pair p50 us", "handoff_us": "handoff p50 us", "queue_handoff_us": "handoff p50 us, 100 waiters"},
        "M2one": {"gap_p50": "handoff p50 us"},
        "latency": {"pair_p50": "pair p50 us", "gap_p50": "handoff p50 us"},
    }
    rows = []
    for (peer, metric), after in results.items():
        before = results.get((f"{peer}-before", metric), {})
        rows += [[peer, metric, label, fmt(before[key], 2), fmt(after[key], 2), fmt(after[key] / before[key], 2)]
                 for key, label in compared.get(metric.split(".")[0], {}).items() if before.get(key) and after.get(key)]
    return tab("Before and after", "peer | metric | figure | before | after | after/before", rows)


def shares(results: dict) -> list[str]:
    return tab("CPU time per operation, us", "operation | peer | client user | client kernel | server user | server kernel",
               sorted([what.replace("hand-over", "handoff"), p, *(fmt(d[share]) for share in SHARES)] for p, (what,), d in found(results, "shares")))


def failed_runs(runs: list[dict]) -> str:
    """Return the table cell with the number of failed runs and their distinct errors, which is empty if none failed."""
    errors = [run["error"] for run in runs if "error" in run]
    return f"{len(errors)} of {len(runs)} runs: {'; '.join(sorted(set(errors)))}" if errors else ""


def startup(results: dict) -> list[str]:
    return tab("From the start of a process, ms", "peer | until it holds the lock | x the bare interpreter | until it has exited | errors | aim",
               [[p, fmt(d["held_ms"], 1), fmt(d.get("interpreter_x"), 2), fmt(d["exit_ms"], 1), failed_runs(d["runs"]), aim(p, "startup", d)[1]]
                for p, _, d in found(results, "startup")])


def many_leases(results: dict) -> list[str]:
    return tab(
        "One process that holds many leases", "peer | leases | client CPU, cores | memory MB | commands/s | server CPU, cores | aim",
        [[p, f"{row['leases']:,}", fmt(row["client_cores"], 3), fmt(row["memory_mb"], 1), fmt(row["commands_s"]), fmt(row["server_cores"], 3),
          aim(p, "many-leases", d)[1] if row is d["rows"][-1] else ""] for p, _, d in found(results, "many-leases") for row in d.get("rows", [])])


def java(results: dict) -> list[str]:
    rows = sorted(((place, p, d) for p, (place,), d in found(results, "java")), key=lambda row: row[:2])
    ours = [(place, d) for place, p, d in rows if ALL_PEERS.get(p, {}).get("ours") and not A.quick]
    return [
        *tab("Java, with the client and the server on a shared core or on separate cores (x: multiple of the best of Redisson's locks)",
             "cores | peer | pair p50 us | x | handoff p50 us, one waiter | x | handoff p50 us, 100 waiters | x"
             " | commands/waiter | x | in scripts | violations | errors",
             [[place, p, *(cell for k in TIMES for cell in (fmt(d[k]), fmt(d[f"{k}_x"], 2))), fmt(d["commands"], 2),
               fmt(d["commands_x"], 2), fmt(d["in_scripts"], 1), fmt(d["violations"]), "; ".join(d["errors"])[:200]] for place, p, d in rows]),
        *tab("Java: warm-up and noise (trend: the later half of the turns as a multiple of the earlier half)",
             "cores | peer | warm-up pairs | warm-up handoffs | warm | compiling, % of a turn | trend: pair | one waiter | 100 waiters"
             " | other work, cores",
             [[place, p, fmt(d["warm_up_pairs"]), fmt(d["warm_up_handoffs"]), fmt(d["warm"]), fmt(d["jit_share"] and d["jit_share"] * 100, 1),
               *(fmt(d[f"{k}_trend"], 2) for k in TIMES), fmt(d["other_cores_busy"], 2)] for place, p, d in rows]),
        *tab("Java: aims against the best of Redisson's locks", "cores | pair no slower | handoff no slower | fewer commands",
             [[place, *(verdict(f"java {what}", d) for what in ("pair", "handoff", "commands"))] for place, d in ours])]


def table():
    """Writes table.md, and prints it."""
    results = load()
    parts = (m1, m2, latency, m3, m4, m5, m6, m7, article, atomic, costs, shares, startup, many_leases, java, before_and_after, given_up)
    text = "\n".join(line for part in parts for line in label_headings(part.__name__.upper(), part(results))) + "\n"
    with open(os.path.join(A.out, "table.md"), "w") as file:
        file.write(text)
    print(text)
