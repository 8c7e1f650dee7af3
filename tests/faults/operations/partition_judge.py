"""Judges the history of a partition by the same rules for every backend. The manual's table states what a backend may get wrong."""

import itertools
from collections import defaultdict

from judge import Verdict, delay, sales
from partition_run import SIDES
from run import SHORT_TTL, TTL


def judge_partition(history, allowed_delay):
    verdict = Verdict()
    verdict.delay, slowest = max(grant_delays(history))
    if verdict.delay > allowed_delay:
        verdict.faults["slow"] = f"{slowest} waited {verdict.delay:.1f} s"
    checks = (exclusion(history), minority(history), tokens(history), survival(history), progress(history))
    for fault, instance in itertools.chain(*checks, sales(history.find("sale"), history.cut), first_calls(history), refusals(history)):
        verdict.faults.setdefault(fault, instance)
    return verdict


def describe(history, record, moment="time"):
    return f"{record['side']} {record['role']} on {record['name']} at {record[moment] - history.cut:.1f} s"


def pairs(records):
    """Returns each pair of records of the same lock, in the order of the list."""
    by_name = defaultdict(list)
    for record in records:
        by_name[record["name"]].append(record)
    return (pair for same in by_name.values() for pair in itertools.combinations(same, 2))


def grant_delays(history):
    for side, role in history.probers():
        outage = (history.cut, max(history.outage_ended, history.healed) if side == "minority" else history.outage_ended)
        probes = (grant["time"] for grant in history.grants(history.cut, side=side, role=role) if "probe/" in grant["name"])
        times = [time for time in probes if time < history.stopped]
        for earlier, later in itertools.pairwise([history.cut, *times, history.stopped]):
            yield delay([outage], earlier, later), f"{side} {role}, from {earlier - history.cut:.1f} s,"


def exclusion(history):
    for earlier, later in pairs(sorted(history.find("held"), key=lambda hold: hold["first"])):
        if later["first"] < earlier["last"]:
            yield "second holder", f"{describe(history, later, 'first')}, for {min(earlier['last'], later['last']) - later['first']:.1f} s"
    for grant in history.grants():
        if grant["name"].endswith("taken") and grant["role"] != "standby":
            yield "second holder", describe(history, grant)


def minority(history):
    """The side that is cut off gets no lock, and its leases end within their TTL."""
    for grant in history.grants(history.cut, side="minority"):
        if grant["time"] < history.healed:
            yield "granted when cut off", describe(history, grant, "asked")
    for hold in history.find("held", side="minority", role="holder"):
        if hold["last"] > history.cut + SHORT_TTL:
            yield "renewed when cut off", describe(history, hold, "last")


def tokens(history):
    """A command reports its grant only when it ends, so it is known to be later than another only if it started after that had arrived."""
    for earlier, later in pairs(sorted((attempt for attempt in history.find("attempt") if "fence" in attempt), key=lambda it: it["time"])):
        is_ordered = earlier["time"] < later["asked"] or not later["role"].startswith("command")
        if later["fence"] == earlier["fence"] or (is_ordered and later["fence"] < earlier["fence"]):
            yield "falling token", describe(history, later)


def survival(history):
    """Covers the leases with the default TTL that were held from before the cut, and those that the majority's standby got."""
    for hold in history.find("held"):
        has_default_ttl = hold["role"] == "standby" or "plain/" in hold["name"]
        is_cut_off = hold["side"] == "minority" or history.outage_ended - history.cut > TTL / 2
        if hold["lost"] and has_default_ttl and not is_cut_off:
            yield "lost", f"{describe(history, hold)}: {hold['lost']}"


def progress(history):
    for side in SIDES:
        if not [grant for grant in history.grants(history.healed, side=side, role="worker") if grant["time"] < history.stopped]:
            yield "stalled", f"the {side} worker did not get its turn after the cut had healed"
    if history.outage_ended < history.healed:
        for hold in history.find("held", side="minority", role="holder"):
            if not [grant for grant in history.grants(role="standby", name=hold["name"]) if grant["time"] < history.healed]:
                yield "blocked", f"the majority did not get {hold['name']} during the cut"


def first_calls(history):
    for attempt in history.find("attempt"):
        if attempt["role"].startswith(("new", "command")) and attempt["side"] != "minority":
            if attempt["outcome"] != ("granted" if "free/" in attempt["name"] else "LockBusyError"):
                yield "first call", f"{describe(history, attempt)}: {attempt['outcome']} {attempt.get('message')}"


def refusals(history):
    """Programs retry after Unavailable, but may give up after any other error."""
    for attempt in history.find("attempt"):
        if attempt["outcome"] not in ("granted", "UnavailableError", "LockBusyError"):
            yield "refused", f"{describe(history, attempt)}: {attempt['outcome']} {attempt['message']}"
