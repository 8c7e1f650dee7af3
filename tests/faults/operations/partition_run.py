"""Cuts one member off from its peers, heals the cut, and records what the clients report. It must run under `partition_network.ISOLATED`.

    partition_run.py EVENT BACKEND EMPTY_FOLDER RESULT_FILE

An application runs on each side. `minority` reaches only the member that is cut off, `majority` only the others, and `both` all of them.
That member comes first in the URLs. Each application has these clients:

| Role | What it does |
|---|---|
| `holder` | Holds locks from before the cut, and tries one more right after it. It also probes. |
| `idle N` | Probes: it keeps making single attempts on unused locks. With Sentinel, every second one has a URL with one host. |
| `worker` | Takes the lock `orders` in turn with the other sides. On Redis, it also counts sales. |
| `standby` | Waits for the locks of the other sides' holders, and keeps those that it gets. |
| `new N`, `command N` | A new client and a `quorlock run`. Each makes one attempt, on a free lock or on one that was granted after the failover. |
"""

import itertools
import json
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

from partition_deployments import DEPLOYMENTS, Redis, succeeds
from partition_network import Machines
from run import GIVE_UP_AFTER, SHORT_TTL, Application

SIDES = {"minority": 11, "majority": 12, "both": 13}
"""Each side's machine."""
CHECK_PERIOD = 5
"""The idle clients start at even intervals within this time, in which a client repeats all its checks."""
MAX_HOLD = SHORT_TTL + 4
"""The first renewal, which comes after the cut, already asks for the last possible end. So do its retries."""
ORDERS_TTL = 5
GRACE_PERIOD = 5
"""New clients start this long after the failover, when Redis has stopped holding free locks back."""
MIN_CUT, MIN_HEALED = 25, 8


@dataclass
class Partition:
    cuts_leader: bool
    options: dict[str, int] = field(default_factory=dict)

    def applies_to(self, backend):
        return backend in DEPLOYMENTS and (not self.options or issubclass(DEPLOYMENTS[backend], Redis))


PARTITIONS = {
    "Cut-off leader": Partition(True),
    "Cut-off follower": Partition(False),
    "Cut-off leader, `confirm_replicas`": Partition(True, {"confirm_replicas": 1}),
    "Cut-off follower, `confirm_replicas`": Partition(False, {"confirm_replicas": 1}),
}


@dataclass
class History:
    """What happened in a run. All times are those of the monotonic clock."""

    records: list[dict] = field(default_factory=list)
    cut: float = 0
    outage_ended: float = 0
    """When the majority could grant locks again."""
    healed: float = 0
    stopped: float = 0

    def find(self, kind, since=0, **fields):
        return [r for r in self.records if r["kind"] == kind and r["time"] >= since and all(r.get(k) == v for k, v in fields.items())]

    def grants(self, since=0, **fields):
        """Returns the successful attempts that began at `since` or later."""
        return [attempt for attempt in self.find("attempt", outcome="granted", **fields) if attempt["asked"] >= since]

    def probers(self):
        return [(record["side"], record["role"]) for record in self.find("started")]


def await_until(condition, timeout=GIVE_UP_AFTER):
    """Returns whether the condition became true. The judge reports it if not."""
    deadline = time.monotonic() + timeout
    while not (holds := condition()) and time.monotonic() < deadline:
        time.sleep(0.1)
    return holds


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


class PartitionRun:
    def __init__(self, partition, kind, machines, history):
        self.partition, self.machines, self.history = partition, machines, history
        self.deployment = deployment = kind(machines, **partition.options)
        self.members = range(deployment.MEMBERS)
        succeeds(lambda: deployment.is_serving(self.members), "the servers are up")
        self.member = deployment.leader() if partition.cuts_leader else deployment.followers()[-1]
        self.peers = [member for member in self.members if member != self.member]
        self.urls = {side: deployment.urls([self.member, *self.peers], self.peers[0] if side == "majority" else self.member) for side in SIDES}
        self.name, self.applications = deployment.lock_name, {side: self.start_application(side) for side in SIDES}

    def start_application(self, side):
        command = [sys.executable, "-B", Path(__file__).with_name("partition_worker.py"), json.dumps(self.deployment.options)]
        with self.machines.log(machine := SIDES[side]) as log:
            return Application([*self.machines.on(machine), *command], {}, lambda it: self.history.records.append(it | {"side": side}), log)

    def call(self, side, *words):
        self.applications[side].call(*words)

    def all_have_probed(self, since):
        return all(self.history.grants(since, side=side, role=role) for side, role in self.history.probers())

    def perform(self):
        history, deployment = self.history, self.deployment
        self.start_clients()
        self.take_locks()
        self.machines.cut([self.member, SIDES["minority"]], [*self.peers, SIDES["majority"]])
        history.cut = history.outage_ended = time.monotonic()
        self.use_old_primary()
        has_outage = deployment.NEEDS_FOLLOWER and not self.partition.cuts_leader
        if self.partition.cuts_leader:
            deployment.fail_over()
            self.await_service(self.peers)
        if not has_outage:
            self.use_majority()
        sleep_until(history.cut + MIN_CUT)
        self.machines.heal()
        history.healed = time.monotonic()
        if has_outage:
            self.await_service(self.members)
        self.wind_down()

    def await_service(self, members):
        succeeds(lambda: self.deployment.is_serving(members), "the servers can grant locks")
        self.history.outage_ended = time.monotonic()

    def start_clients(self):
        for side, urls in self.urls.items():
            self.call(side, "probe", "holder", urls[0], self.name(f"probe/{side}/holder"))
            for role in ("worker", "standby"):
                self.call(side, "add_client", role, urls[0])
        assert await_until(lambda: len(self.history.probers()) == len(SIDES) and self.all_have_probed(0)), "the clients do not connect"
        for number in range(self.deployment.CLIENTS):
            for side, urls in self.urls.items():
                self.call(side, "probe", f"idle {number}", urls[number % len(urls)], self.name(f"probe/{side}/{number}"))
            time.sleep(CHECK_PERIOD / self.deployment.CLIENTS)
        for side in SIDES:
            self.call(side, "contend", "worker", self.name("orders"), {"ttl": ORDERS_TTL})
            if isinstance(self.deployment, Redis):
                self.call(side, "sell", "worker", self.name(f"sales/{side}"))
        since = time.monotonic()
        assert await_until(lambda: self.all_have_probed(since) and self.all_have_worked(since)), "the clients get no locks"

    def all_have_worked(self, since):
        return all(self.history.grants(since, side=side, role="worker") for side in SIDES)

    def take_locks(self):
        """The minority's locks are to expire during the cut, so their TTL is short."""
        short = {"ttl": SHORT_TTL}
        locks = [("majority", "plain", {}), ("both", "plain", {}), ("minority", "plain", short), ("minority", "extended", short)]
        locks.append(("minority", "limited", short | {"max_hold": MAX_HOLD}))
        names = {self.name(f"{kind}/{side}"): (side, options) for side, kind, options in locks}
        for name, (side, options) in names.items():
            self.call(side, "hold", "holder", name, options)
        assert await_until(lambda: all(self.history.find("granted", name=name) for name in names)), "the holders get no locks"
        for name, (side, _) in names.items():
            self.call("minority" if side == "majority" else "majority", "hold", "standby", name, {})
        # Asynchronous replicas get the locks meanwhile.
        time.sleep(1)

    def use_old_primary(self):
        for side in ("minority", "both"):
            self.call(side, "hold_if_free", "holder", self.name(f"late/{side}"), {"ttl": SHORT_TTL})
        self.call("minority", "extend", self.name("extended/minority"), 120)

    def use_majority(self):
        history = self.history
        for name in ("late/minority", "late/both", "taken"):
            self.call("majority", "hold", "standby", self.name(name), {})
        await_until(lambda: history.find("granted", name=self.name("taken")))
        sleep_until(history.outage_ended + GRACE_PERIOD)
        self.start_new_clients()
        expiring = [self.name(f"{kind}/minority") for kind in ("plain", "extended", "limited", "late")]
        await_until(lambda: all(history.find("granted", role="standby", name=name) for name in expiring))
        # A holder that outlives its lock must have the time to show that.
        time.sleep(2)

    def start_new_clients(self):
        kinds, forms = [("call_once", "new")] * 2 + [("run_command", "command")], range(len(self.urls["both"]))
        for number, ((method, role), is_free, form, side) in enumerate(itertools.product(kinds, (False, True), forms, SIDES)):
            name = f"free/{number}" if is_free else "taken"
            self.call(side, method, role := f"{role} {number}", self.urls[side][form], self.name(name))
            # A burst of starts would overload the machine. An attempt that takes longer than this is waiting for a server.
            await_until(lambda role=role: self.history.find("attempt", role=role), timeout=0.5 if side == "minority" else 2)

    def wind_down(self):
        history = self.history
        await_until(lambda: self.all_have_probed(history.healed) and self.all_have_worked(history.healed))
        sleep_until(max(history.healed, history.outage_ended) + MIN_HEALED)
        history.stopped = time.monotonic()
        for application in self.applications.values():
            application.process.stdin.close()
        assert await_until(lambda: len(history.find("closed")) == len(SIDES)), "the applications do not end"


def main():
    event, backend, folder, result = sys.argv[1:]
    machines, history = Machines(Path(folder)), History()
    try:
        run = PartitionRun(PARTITIONS[event], DEPLOYMENTS[backend], machines, history)
        run.perform()
    finally:
        Path(result).write_text(json.dumps(vars(history), indent=0))
        Path(result).with_suffix(".log").write_text(machines.logs())


if __name__ == "__main__":
    main()
