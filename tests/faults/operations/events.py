"""The events. Each is a function of a `Run`, and marks the time in which the backend itself cannot grant locks as an outage.

A `sleep` here is the length of the event. `LONG` outlasts what a lease has left when the event begins, so clients cannot wait it out.
"""

import contextlib
import os
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import stores
from databases import PASSWORD
from deployment import until
from run import TTL

ALMOST_HALF_A_TTL, LONG, DOWNTIME = TTL / 2 - 1, 25, 2
SYNC_LATENCY, LOGIN_DELAY_MS = 0.3, 2000


@dataclass
class Event:
    apply: Callable
    applies_to: Callable = lambda _: True
    uses_one_name: bool = False


@contextlib.contextmanager
def frozen(run, member):
    pids = run.deployment.pids(member)
    for pid in pids:
        stores.freeze(pid)
    try:
        yield
    finally:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


@contextlib.contextmanager
def stopped(run, member, cleanly):
    if cleanly:
        os.kill(pid := run.deployment.pids(member)[0], run.deployment.SHUTDOWN)
        until(lambda: not stores.is_running(Path(f"/proc/{pid}")), "the server has shut down")
    run.deployment.kill(member)
    run.network.set("refuse", member)
    yield
    # Clients may be served before `start` has noticed.
    run.network.set("accept", member)
    run.deployment.start(member)


def await_replacement(run, member):
    until(lambda: run.deployment.is_replaced(member), "another member has taken over")


def restart_leader(run, cleanly):
    leader = run.deployment.leader()
    with run.outage() as outage, stopped(run, leader, cleanly):
        if run.deployment.FAILS_OVER:
            await_replacement(run, leader)
            outage.close()
        time.sleep(DOWNTIME)


def restart_follower(run, member, cleanly):
    with stopped(run, member, cleanly):
        time.sleep(DOWNTIME)


def dropped_connection(run):
    run.network.set("cut")


def silent_connection(run):
    run.network.set("swallow")


def restart(run):
    if run.deployment.HAS_LEADER:
        restart_leader(run, cleanly=False)
    else:
        restart_follower(run, 0, cleanly=False)


def rolling_restart(run):
    deployment = run.deployment
    leader = deployment.leader()
    for member in deployment.followers():
        deployment.await_maintenance()
        restart_follower(run, member, cleanly=True)
    if deployment.FAILS_OVER and deployment.SWITCHES_OVER:
        switchover(run)
        restart_follower(run, leader, cleanly=True)
    elif deployment.HAS_LEADER:
        restart_leader(run, cleanly=True)


def frozen_leader(run):
    leader, began = run.deployment.leader(), time.monotonic()
    with run.outage() as outage, frozen(run, leader):
        if run.deployment.FAILS_OVER:
            await_replacement(run, leader)
            outage.close()
        time.sleep(max(0, began + (LONG if run.deployment.FAILS_OVER else ALMOST_HALF_A_TTL) - time.monotonic()))


def frozen_follower(run):
    with frozen(run, run.deployment.followers()[0]):
        run.start_new_clients()
        time.sleep(LONG)


def switchover(run):
    with run.outage():
        run.deployment.switch_over()


def first_address_frozen(run):
    with frozen(run, run.named[0]):
        run.network.set("cut")
        run.start_new_clients()
        time.sleep(LONG)


def slow_disk(run):
    run.deployment.sync_every_write()
    run.disk.latency, run.disk.slow_syncs = SYNC_LATENCY, 0
    try:
        run.start_new_clients()
        time.sleep(LONG)
    finally:
        run.disk.latency = 0
    assert run.disk.slow_syncs > 0, "the servers never waited for the disk"


def slow_login(run):
    run.network.set(f"login-delay={LOGIN_DELAY_MS}")
    run.network.set("cut")
    run.start_new_clients()
    time.sleep(LONG)


def rotated_password(run):
    run.at_end.callback(run.deployment.set_password, PASSWORD)
    run.deployment.rotate_password("rotated-password", run.password_file)
    run.network.set("cut")


EVENTS = {
    "Dropped connection": Event(dropped_connection),
    "Silent connection": Event(silent_connection),
    "Crash and restart": Event(restart),
    "Rolling restart": Event(rolling_restart, lambda kind: kind.MEMBERS > 1),
    "Frozen leader": Event(frozen_leader, lambda kind: kind.HAS_LEADER),
    "Frozen follower": Event(frozen_follower, lambda kind: kind.MEMBERS > 1),
    "Planned switchover": Event(switchover, lambda kind: kind.SWITCHES_OVER),
    "One name, first member frozen": Event(first_address_frozen, lambda kind: kind.MEMBERS > 1 and kind.HAS_LEADER, uses_one_name=True),
    "Slow disk": Event(slow_disk),
    "Slow login": Event(slow_login),
    "Rotated password": Event(rotated_password),
}
