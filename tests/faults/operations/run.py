"""Runs one event on one deployment, with a near and a far application that share their locks, and records what they report.

Each application has these clients:

| Role | What it does |
|---|---|
| `leader` | Holds a lock throughout. The event begins just before its renewal, when it has the least time left. |
| `standby` | Waits for the other application's `leader` lock, and for its own application's `crashed` and `limited` locks. |
| `worker`, `new` | Take the lock `orders` in turn. `new` starts during the event, or right after it. With Redis replicas, `worker` also sells. |
| `crashed` | Holds a lock in a process of its own, which is killed when the event begins. |
| `limited` | Holds a lock until its `max_hold` ends, and does not release it. |
"""

import contextlib
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

from databases import PASSWORD
from deployment import write_password
from network import NAME, ROUND_TRIPS_MS, Network

TTL = 30
"""The default."""
SHORT_TTL, MAX_HOLD = 15, 17
"""For the locks that are to expire. The last renewal before `max_hold` asks for much less than the TTL."""
LEAD = 8.5
"""From the leaders' acquire to the event. They renew after a third of the TTL."""
GIVE_UP_AFTER = 45


class Application:
    def __init__(self, command, environment, on_record, log=None):
        self.process = subprocess.Popen(command, env=os.environ | environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.reader = threading.Thread(target=lambda: [on_record(json.loads(line)) for line in self.process.stdout], daemon=True)
        self.reader.start()

    def call(self, *words):
        print(json.dumps(words), file=self.process.stdin, flush=True)

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.reader.join()


class Run:
    def __init__(self, deployment, disk, routes_library, folder):
        self.deployment, self.disk, self.routes_library = deployment, disk, routes_library
        self.password_file, self.at_end = folder / "password", contextlib.ExitStack()
        self.records, self.outages, self.has_new_clients = [], [], False

    def name(self, role, distance):
        return self.deployment.lock_name(f"{role}/{distance}")

    def find(self, kind, since=0, **fields):
        return [r for r in self.records if r["kind"] == kind and r["time"] >= since and all(r.get(k) == v for k, v in fields.items())]

    def await_all(self, condition):
        """Waits until the condition holds at each distance. The judge reports it if that never happens."""
        deadline = time.monotonic() + GIVE_UP_AFTER
        while not (holds := all(map(condition, ROUND_TRIPS_MS))) and time.monotonic() < deadline:
            time.sleep(0.1)
        return holds

    @contextlib.contextmanager
    def outage(self):
        """Closing the value ends the outage early."""
        began = time.monotonic()
        with contextlib.ExitStack() as outage:
            outage.callback(lambda: self.outages.append((began, time.monotonic())))
            yield outage

    def start_application(self, distance, urls):
        environment = self.network.environment(distance, self.named) | {"LD_PRELOAD": str(self.routes_library)}
        command = [sys.executable, "-B", Path(__file__).with_name("worker.py"), json.dumps(urls), self.password_file]
        application = Application(command, environment, lambda r: self.records.append(r | {"distance": distance}))
        self.at_end.callback(application.kill)
        return application

    def start_new_clients(self):
        if not self.has_new_clients:
            self.has_new_clients, self.new_clients_started = True, time.monotonic()
            for application in self.applications.values():
                application.call("contend", "new", self.orders)

    def perform(self, event):
        with self.at_end:
            self.network = self.at_end.enter_context(Network(self.deployment.ports))
            self.set_up(event)
            self.began = time.monotonic()
            for application in self.crashing.values():
                application.kill()
            event.apply(self)
            self.ended = time.monotonic()
            self.start_new_clients()
            self.wind_down()

    def set_up(self, event):
        deployment, leader = self.deployment, self.deployment.leader()
        write_password(self.password_file, PASSWORD)
        self.named = sorted(deployment.seeds(), key=lambda member: (member == leader, member not in deployment.followers()))
        urls = deployment.url([f"{NAME}:{deployment.ports[self.named[0]]}"] if event.uses_one_name else deployment.hosts(deployment.seeds()))
        self.orders = deployment.lock_name("orders")
        self.applications, self.crashing = ({d: self.start_application(d, urls) for d in ROUND_TRIPS_MS} for _ in range(2))
        for distance in ROUND_TRIPS_MS:
            self.applications[distance].call("connect", "leader", "standby", "worker", "limited")
            self.crashing[distance].call("connect", "crashed")
        assert self.await_all(lambda d: len(self.find("connected", distance=d)) == 2), "the clients do not connect"

        self.started, self.requests_before = time.monotonic(), {d: self.network.requests(d) for d in ROUND_TRIPS_MS}
        for distance, application in self.applications.items():
            application.call("watch_connections")
            application.call("hold", "leader", self.name("leader", distance), {})
            application.call("hold", "limited", self.name("limited", distance), {"ttl": SHORT_TTL, "max_hold": MAX_HOLD})
            self.crashing[distance].call("hold", "crashed", self.name("crashed", distance), {"ttl": SHORT_TTL})
            application.call("contend", "worker", self.orders)
            if deployment.REPLICATES_UPDATES:
                application.call("sell", "worker", f"lock:{self.name('sales', distance)}")
        roles = ("leader", "limited", "crashed", "worker")
        assert self.await_all(lambda d: all(self.find("granted", role=role, distance=d) for role in roles)), self.find("error")
        for (distance, application), other in zip(self.applications.items(), reversed(ROUND_TRIPS_MS), strict=True):
            for name in (self.name("leader", other), self.name("limited", distance), self.name("crashed", distance)):
                application.call("take_once", "standby", name)
        time.sleep(max(0, self.started + LEAD - time.monotonic()))

    def wind_down(self):
        def has_recovered(distance):
            contenders = all(len(self.find("granted", self.ended, role=role, distance=distance)) >= 2 for role in ("worker", "new"))
            leader = self.find("renewed", self.began, role="leader", distance=distance) or self.find("held", role="leader", distance=distance)
            expired = all(self.find("granted", role="standby", name=self.name(role, distance)) for role in ("crashed", "limited"))
            return contenders and leader and expired

        self.await_all(has_recovered)
        self.released = time.monotonic()
        for application in self.applications.values():
            application.call("release")
        self.await_all(lambda distance: self.find("held", role="standby", name=self.name("leader", distance)))
        self.stopped = time.monotonic()
        self.requests = {d: self.network.requests(d) - before for d, before in self.requests_before.items()}
        for application in self.applications.values():
            application.process.stdin.close()
        self.await_all(lambda distance: self.find("closed", distance=distance))
        self.leftovers = self.deployment.leftovers(sorted({record["name"] for record in self.find("granted")}))
