"""Judges a run by the same rules for every backend and event. What a backend may get wrong is stated only in the manual's table."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field

from network import ROUND_TRIPS_MS
from run import MAX_HOLD, SHORT_TTL, TTL

CLIENTS = 5
"""In each application, without the one that crashes."""
MAX_OPEN_PER_SERVER, MAX_ATTEMPTS_PER_SERVER_AND_SECOND, MAX_REQUESTS_PER_SECOND = 3, 2, 30
"""For each client."""
MAX_UNUSED = 10
"""How long the contended lock may go without a grant, whatever the table allows for one client's turn."""


@dataclass
class Verdict:
    delay: float = 0
    """The longest time that a client waited for a lock that it could have had."""
    faults: dict[str, str] = field(default_factory=dict)
    """For each kind of fault, the first instance."""
    figures: dict[str, float] = field(default_factory=dict)


def judge(run, allowed_delay):
    verdict = Verdict()
    delays = list(grant_delays(run))
    verdict.delay, slowest = max(delays)
    if verdict.delay > allowed_delay:
        verdict.faults["slow"] = f"{slowest} waited {verdict.delay:.1f} s"
    checks = (exclusion(run), survival(run), progress(run), expiry(run, allowed_delay), load(run, verdict.figures), refusals(run), cleanup(run))
    for fault, instance in itertools.chain(*checks, sales(run.find("sale"), run.began)):
        verdict.faults.setdefault(fault, instance)
    return verdict


def delay(outages, since, until):
    """Returns the longest stretch between two moments in which the backend could grant locks."""
    longest = 0
    for began, ended in sorted(outages):
        if began < until and ended > since:
            longest, since = max(longest, began - since), ended
    return max(longest, until - since)


def first_grant(run, name):
    return min((grant["time"] for grant in run.find("granted", role="standby", name=name)), default=run.stopped)


def grant_delays(run):
    for distance in ROUND_TRIPS_MS:
        for role, since in (("worker", run.began), ("new", run.new_clients_started)):
            times = [grant["time"] for grant in run.find("granted", since, role=role, distance=distance) if grant["time"] < run.stopped]
            for earlier, later in itertools.pairwise([since, *times, run.stopped]):
                yield delay(run.outages, earlier, later), f"the {distance} {role}, from {earlier - run.began:.1f} s,"
        yield first_grant(run, run.name("leader", distance)) - run.released, f"the standby of the {distance} leader"


def progress(run):
    times = sorted(grant["time"] for grant in run.find("granted", run.began, name=run.orders) if grant["time"] < run.stopped)
    for earlier, later in itertools.pairwise([run.began, *times, run.stopped]):
        if delay(run.outages, earlier, later) > MAX_UNUSED:
            yield "stalled", f"nobody got the lock from {earlier - run.began:.1f} s to {later - run.began:.1f} s"


def exclusion(run):
    crashed = [grant | {"first": grant["time"], "last": run.began} for grant in run.find("granted", role="crashed")]
    holds = sorted(run.find("held") + crashed, key=lambda hold: (hold["name"], hold["first"]))
    for earlier, later in itertools.pairwise(holds):
        if earlier["name"] == later["name"]:
            instance = f"{earlier['name']} at {later['first'] - run.began:.1f} s"
            if later["first"] < earlier["last"]:
                yield "overlap", instance
            if later["fence"] <= earlier["fence"]:
                yield "falling token", instance


def sales(records: list[dict], began: float) -> Iterator[tuple[str, str]]:
    """Each total includes all sales that were reported as done, and none that was reported as not applied."""
    for key in {record["key"] for record in records}:
        total, unknown = 0, 0
        for sale in (record for record in records if record["key"] == key):
            if "total" not in sale:
                unknown += sale["outcome"] == "unknown"
                continue
            instance = f"{key} went from {total} to {sale['total']} at {sale['time'] - began:.1f} s"
            if sale["total"] <= total:
                yield "undone write", instance
            if sale["total"] > total + 1 + unknown:
                yield "unreported write", instance
            total, unknown = sale["total"], 0
        if not any("total" in sale and sale["key"] == key and sale["time"] > began + 1 for sale in records):
            yield "stalled", f"{key} was not raised after the event"


def survival(run):
    if all(ended - began < TTL / 2 for began, ended in run.outages):
        for hold in run.find("held"):
            if hold["lost"] and hold["role"] != "limited":
                yield "lost", f"{hold['distance']} {hold['role']} at {hold['time'] - run.began:.1f} s: {hold['lost']}"
        for error in run.find("error", type="LockLostError"):
            if error["role"] != "limited":
                yield "lost", f"{error['distance']} {error['role']} at {error['time'] - run.began:.1f} s: {error['message']}"


def expiry(run, allowed_delay):
    """A lock that nobody releases is `late` if the event has restarted its TTL, and `blocked` if it lasts even longer."""
    for distance in ROUND_TRIPS_MS:
        (limited,) = run.find("granted", role="limited", distance=distance)
        crashed = max(r["deadline"] for kind in ("granted", "renewed") for r in run.find(kind, role="crashed", distance=distance))
        for role, due in (("limited", limited["time"] + MAX_HOLD), ("crashed", crashed)):
            granted = first_grant(run, run.name(role, distance))
            if delay(run.outages, due, granted) > allowed_delay:
                restarted = max((ended + SHORT_TTL for began, ended in run.outages if began < granted), default=due)
                fault = "blocked" if delay(run.outages, restarted, granted) > allowed_delay else "late"
                yield fault, f"the {distance} {role} lock was granted {granted - due:.1f} s after it was due"


def load(run, figures):
    servers = len(run.deployment.ports)
    for distance in ROUND_TRIPS_MS:
        samples, client_seconds = run.find("connections", distance=distance), CLIENTS * (run.stopped - run.started)
        measured = {
            "connections": (max(sample["open"] for sample in samples) / CLIENTS, servers * MAX_OPEN_PER_SERVER),
            "logins": ((samples[-1]["attempts"] - samples[0]["attempts"]) / client_seconds, servers * MAX_ATTEMPTS_PER_SERVER_AND_SECOND),
            "requests": (run.requests[distance] / client_seconds, MAX_REQUESTS_PER_SECOND),
        }
        for what, (value, limit) in measured.items():
            figures[what] = max(figures.get(what, 0), value)
            if value > limit:
                yield f"too many {what}", f"{value:.1f} for each {distance} client"


def refusals(run):
    """Programs retry after Unavailable, but may give up after any other error."""
    for error in run.find("error"):
        if error["type"] not in ("UnavailableError", "LockBusyError", "LockLostError"):
            yield "refused", f"{error['distance']} {error['role']} at {error['time'] - run.began:.1f} s: {error['message']}"


def cleanup(run):
    if run.leftovers:
        yield "leftovers", f"the servers still have {run.leftovers}"
    for distance in ROUND_TRIPS_MS:
        if not run.find("closed", distance=distance, open=0):
            yield "leftovers", f"the {distance} application has not closed its connections"
