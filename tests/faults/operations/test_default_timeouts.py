"""Fails the primary of servers with their default timeouts, and checks the TTLs that docs/backends.md advises."""

import contextlib
import logging
import os
import signal
import time
from collections.abc import Callable
from typing import Any

import consensus_deployments
import pytest
import quorlock
import redis_deployments
from bed import Bed
from databases import HOST, PASSWORD
from deployment import Deployment, until
from programs import Program
from table import read_ttls

HOLDERS = 4
"""Clients of etcd and ZooKeeper spread over the members, so one of several is probably connected to the leader."""
BEFORE_RENEWAL = 0.5
"""The primary fails at most this many seconds before a renewal."""
WAKE_UP = 2
"""How late a busy machine may wake the watchdog. The simulation checks the exact time."""


class Sentinel(redis_deployments.Sentinel):
    def __init__(self) -> None:
        """Monitoring the primary anew discards the testbed's settings."""
        super().__init__()
        for sentinel in self.seeds():
            self.command(sentinel, "SENTINEL", "REMOVE", "mymaster")
            self.command(sentinel, "SENTINEL", "MONITOR", "mymaster", HOST, self.ports[0], 2)
        until(lambda: all(self.info(it, "master0").endswith("slaves=1,sentinels=3") for it in self.seeds()), "the sentinels know all members")


class Cluster(redis_deployments.Cluster):
    def __init__(self) -> None:
        """Replaces the testbed's settings with those of a new server."""
        super().__init__()
        with contextlib.closing(Bed()) as plain:
            plain.server()
            for setting in ("cluster-node-timeout", "cluster-replica-validity-factor", "repl-ping-replica-period"):
                for member in range(self.MEMBERS):
                    self.command(member, "CONFIG", "SET", *plain.cmd(0, "CONFIG", "GET", setting))


DEPLOYMENTS: dict[str, Callable[[], Deployment]] = {
    "Sentinel": Sentinel,
    "Cluster": Cluster,
    "etcd": consensus_deployments.Etcd,
    # This setting has no default. It is that of ZooKeeper's zoo_sample.cfg.
    "ZooKeeper": lambda: consensus_deployments.ZooKeeper("syncLimit=5"),
}
TOO_SHORT = {"Sentinel": 15, "Cluster": 7, "etcd": 0.4, "ZooKeeper": 0.1}
"""A TTL well below the time of the fastest failover."""
FAULTS = {"killed": signal.SIGKILL, "frozen": signal.SIGSTOP}
"""A frozen process closes no connection, like one on a machine that has failed."""


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("backend", DEPLOYMENTS)
def test_the_advised_ttl_survives_a_failover_and_a_short_one_is_reported_lost(
    backend: str, fault: str, stack: contextlib.ExitStack, caplog: pytest.LogCaptureFixture, record_property: Callable[[str, str], None]
) -> None:
    caplog.set_level(logging.INFO, "quorlock")
    ttl, deployment = read_ttls()[backend], stack.enter_context(contextlib.closing(DEPLOYMENTS[backend]()))
    url, name = deployment.url(deployment.hosts(deployment.seeds())), deployment.lock_name
    clients = [stack.enter_context(quorlock.Client(url, password=PASSWORD, wait=60)) for _ in range(HOLDERS)]
    for client in clients:
        client.acquire(name("first")).release()
    leader = deployment.leader()
    pid = deployment.pids(leader)[0]
    leases = [client.acquire(name(f"advised-{number}"), ttl=ttl) for number, client in enumerate(clients)]
    default = clients[0].acquire(name("default"))

    def is_due() -> bool:
        return leases[0].remaining < ttl * 2 / 3 + BEFORE_RENEWAL

    def short_lease_before_a_renewal() -> Any:
        assert leases[0].held
        if is_due():
            short = clients[0].acquire(name(f"short-{time.monotonic()}"), ttl=TOO_SHORT[backend])
            if is_due() and short.held:
                return short
            with contextlib.suppress(quorlock.LockLostError):
                short.release()
        return None

    short = until(short_lease_before_a_renewal, "a renewal is about to be sent", timeout=300)
    os.kill(pid, FAULTS[fault])
    failed_at, renewed_after = time.monotonic(), {}

    def have_been_renewed() -> bool:
        elapsed = time.monotonic() - failed_at
        assert elapsed < TOO_SHORT[backend] or not short.held, "a lease has outlived its deadline"
        assert elapsed < TOO_SHORT[backend] + WAKE_UP or short.wait_lost(0), "the holder was not notified"
        for lease in leases:
            assert lease.held, f"{lease} was lost after {elapsed:.1f} s: {lease.lost_reason}"
            # Only a request that was sent after the failure moves the deadline this far.
            if lease.remaining > ttl * 0.99 - elapsed + 0.1:
                renewed_after.setdefault(lease.name, elapsed)
        return len(renewed_after) == HOLDERS and elapsed > ttl

    until(have_been_renewed, "the leases have outlived their TTL")
    outcome = f"renewed after {min(renewed_after.values()):.1f} to {max(renewed_after.values()):.1f} s"
    record_property("result", f"{backend:10} {f'default timeouts, {fault}':30} TTL {ttl:.0f} s, {outcome}")
    assert short.wait_lost(0) and short.lost_reason == "expired"
    if backend == "Sentinel":
        assert default.lost_reason == "expired"
    if isinstance(deployment, redis_deployments.Redis):
        (promoted,) = {0, 1} - {leader} if backend == "Sentinel" else set(deployment.shard) - {leader}
        moves = [record for record in caplog.records if "moving to a new primary" in record.getMessage()]
        assert [record.levelno for record in moves] == [logging.INFO] * HOLDERS, caplog.text
        assert all(f"{HOST}:{deployment.ports[promoted]}" in record.getMessage() for record in moves), caplog.text
    for lease in leases:
        with pytest.raises(quorlock.LockBusyError):
            clients[0 if lease is leases[-1] else -1].acquire(lease.name, wait=2)
        assert lease.release()
    with contextlib.suppress(quorlock.LockLostError):
        default.release()


@pytest.mark.parametrize("kind", ["Sentinel", "Cluster"])
def test_doctor_advises_the_same_ttl(kind: str, stack: contextlib.ExitStack, start: Callable[..., Program]) -> None:
    deployment = stack.enter_context(contextlib.closing(DEPLOYMENTS[kind]()))
    url = deployment.url(deployment.hosts(deployment.seeds())).replace("app@", "")
    report = start("quorlock", "doctor", "--url", url).exits(1)
    assert f"needs a TTL of {read_ttls()[kind]:.0f} s" in report.out.splitlines()[-1]
