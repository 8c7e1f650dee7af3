"""A former primary behind HAProxy calls itself a primary until the sentinels demote it. See docs/switching-servers.md."""

import contextlib
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import quorlock
from bed import Bed
from databases import HOST, PASSWORD, free_port
from deployment import until
from programs import Program
from stores import PROGRAMS

ROLE_ONLY = r"""listen redis
  mode tcp
  balance leastconn
  timeout connect 2s
  timeout client 10m
  timeout server 10m
  default-server check inter 1s on-marked-down shutdown-sessions
  option tcp-check
  tcp-check send info\ replication\r\n
  tcp-check expect string role:master
"""
WITH_UPTIME = ROLE_ONLY + r"""  tcp-check send info\ server\r\n
  tcp-check expect rstring uptime_in_seconds:([3-9][0-9]|[0-9]{3})
"""
"""Also keeps a server out for its first 30 s."""
SERVERS, SENTINELS, FORMER = range(3), range(3, 6), 0
GRACE_PERIOD = 3
"""A server that has restarted grants no free lock for 2 s, by an uptime in whole seconds."""
TTL = 3
"""A lock that is no longer renewed on the real primary expires before the sentinels demote the former one, which takes about 10 s."""


class Balanced:
    """A primary with two replicas and three sentinels, behind HAProxy."""

    def __init__(self, bed: Bed, start: Callable[..., Program], folder: Path, config: str, *settings: object) -> None:
        self.bed, settings = bed, ("--repl-diskless-sync-delay", 0, "--user", "holder", "on", f">{PASSWORD}", "~*", "&*", "+@all", *settings)
        bed.ask("reset")
        self.ports = [bed.server(*settings).rpartition(":")[2]]
        self.ports += [url.rpartition(":")[2] for url in bed.servers(2, *settings, "--replicaof", HOST, self.ports[FORMER])]
        until(lambda: self.info(FORMER).count("state=online") == 2, "the replicas have a copy")
        self.sentinel_url, address = bed.ask("watch", FORMER, 3), f"{HOST}:{free_port()}"
        for sentinel in SENTINELS:
            bed.cmd(sentinel, "SENTINEL", "SET", "mymaster", "down-after-milliseconds", 3000)
        own = [f"  bind {address}\n", *(f"  server {server} {HOST}:{self.ports[server]}\n" for server in SERVERS)]
        (folder / "haproxy.cfg").write_text(config + "".join(own))
        libraries = str(next(PROGRAMS.glob("lib/*-linux-gnu")))
        self.haproxy, self.url = start(PROGRAMS / "sbin/haproxy", "-db", "-f", "haproxy.cfg", LD_LIBRARY_PATH=libraries), f"redis://{address}"
        # HAProxy uses every server until its first check.
        for replica in (1, 2):
            self.haproxy.expect(f"redis/{replica} is DOWN")
        until(lambda: self.admits(FORMER), "HAProxy uses the primary")

    def info(self, server: int) -> str:
        return str(self.bed.cmd(server, "INFO", "replication"))

    def admits(self, server: int) -> bool:
        return re.findall(f"redis/{server} is (UP|DOWN)", repr(self.haproxy))[-1:] != ["DOWN"]

    def fail_over(self, fault: str) -> int:
        """Returns the new primary, once it has a replica and HAProxy uses no other server."""
        self.bed.ask(fault, FORMER)
        primary = self.await_promotion()
        until(lambda: [server for server in SERVERS if self.admits(server)] == [primary], "HAProxy uses the new primary")
        return primary

    def await_promotion(self) -> int:
        def promoted() -> int | None:
            named = {self.bed.cmd(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1] for sentinel in SENTINELS}
            return self.ports.index(named.pop()) if len(named) == 1 else None

        primary: int = until(promoted, "the sentinels name another primary")
        until(lambda: "state=online" in self.info(primary), "the other replica follows")
        return primary


@dataclass
class Case:
    second_holders: set[str]
    """Who gets a lock that is held: a `new client` on the former primary, or a `waiter` on the real one after the holder has reconnected."""
    config: str = ROLE_ONLY
    settings: tuple[object, ...] = ()
    options: dict[str, Any] = field(default_factory=dict)
    fault: str = "kill"
    uses_sentinels: bool = False


CASES = {
    "control": Case({"new client", "waiter"}),
    "sentinel_url": Case(set(), uses_sentinels=True),
    "min_replicas": Case(set(), settings=("--min-replicas-to-write", 1)),
    "confirm_replicas": Case(set(), options={"confirm_replicas": 1}),
    # The guard outlasts the former primary's time as a primary.
    "restart_guard": Case({"waiter"}, options={"restart_guard": True, "max_ttl": 25}),
    "uptime_check_after_a_freeze": Case({"new client", "waiter"}, WITH_UPTIME, fault="freeze"),
    "min_replicas_after_a_freeze": Case(set(), settings=("--min-replicas-to-write", 1), fault="freeze"),
}


@pytest.mark.parametrize("name", CASES)
def test_only_the_manuals_remedies_keep_one_holder(
    name: str, bed: Bed, start: Callable[..., Program], tmp_path: Path, stack: contextlib.ExitStack
) -> None:
    case = CASES[name]
    servers = Balanced(bed, start, tmp_path, case.config, *case.settings)
    primary = servers.fail_over(case.fault)

    def connect(login: str = "") -> quorlock.Client:
        url = servers.sentinel_url if case.uses_sentinels else servers.url
        return quorlock.Client(url.replace("//", f"//{login}"), ttl=TTL, wait=120, **case.options)

    # These connections make the former primary the least loaded server.
    rivals = [stack.enter_context(connect()) for _ in range(4)]
    for rival in rivals:
        rival.acquire("first").release()
    holder = stack.enter_context(connect(f"holder:{PASSWORD}@"))
    leases = {who: holder.acquire(who) for who in ("new client", "waiter")}
    second_holders: set[str] = set()

    def contend(client: quorlock.Client, who: str, wait: float) -> None:
        with contextlib.suppress(quorlock.LockBusyError, quorlock.UnavailableError, quorlock.LockLostError), client.lock(who, wait=wait):
            if leases[who].held:
                second_holders.add(who)

    def is_demoted() -> bool:
        return "role:slave" in servers.info(FORMER)

    def try_a_new_client() -> None:
        with connect() as client:
            contend(client, "new client", 0)

    bed.ask("start" if case.fault == "kill" else "thaw", FORMER)
    returned_at = time.monotonic()
    assert not is_demoted()
    until(lambda: servers.admits(FORMER) or is_demoted(), "HAProxy or the sentinels have noticed the former primary")
    assert servers.admits(FORMER)
    until(lambda: try_a_new_client() or second_holders or time.monotonic() > returned_at + GRACE_PERIOD, "new clients have tried")
    assert all(lease.held for lease in leases.values())
    assert bed.cmd(primary, "CLIENT", "KILL", "USER", "holder")
    until(lambda: contend(rivals[0], "waiter", 0.5) or is_demoted(), "the sentinels demote the former primary")
    assert second_holders == case.second_holders
    for lease in leases.values():
        with contextlib.suppress(quorlock.QuorlockError):
            lease.release()


PLANNED = {
    "uptime_check": Case({"new client"}, WITH_UPTIME),
    **{remedy: CASES[remedy] for remedy in ("sentinel_url", "min_replicas", "confirm_replicas")},
}


@pytest.mark.parametrize("name", PLANNED)
def test_only_the_manuals_remedies_keep_one_holder_after_a_planned_failover(
    name: str, bed: Bed, start: Callable[..., Program], tmp_path: Path, stack: contextlib.ExitStack
) -> None:
    """The locks are taken once the other replica follows. Until then, only a Sentinel URL protects one that the former primary grants."""
    case = PLANNED[name]
    servers = Balanced(bed, start, tmp_path, case.config, *case.settings)

    def connect() -> quorlock.Client:
        return quorlock.Client(servers.sentinel_url if case.uses_sentinels else servers.url, wait=120, **case.options)

    # These connections make the promoted replica the least loaded server.
    running = [stack.enter_context(connect()) for _ in range(4)]
    for client in running:
        client.acquire("first").release()
    until(lambda: bed.cmd(SENTINELS[0], "SENTINEL", "FAILOVER", "mymaster") == "OK", "the failover begins")
    primary = servers.await_promotion()
    until(lambda: servers.admits(primary), "HAProxy uses the new primary")
    assert servers.admits(FORMER)
    holders: list[int] = []

    def contend() -> None:
        with connect() as new, contextlib.ExitStack() as held:
            leases = []
            for client in (running[0], new):
                with contextlib.suppress(quorlock.UnavailableError):
                    if lease := client.try_acquire(f"job/{len(holders)}"):
                        leases.append(held.enter_context(lease))
            holders.append(sum(lease.held for lease in leases))

    def has_settled() -> bool:
        with contextlib.suppress(quorlock.LockLostError):
            contend()
        return "role:slave" in servers.info(FORMER) and any(holders)

    until(has_settled, "the sentinels have demoted the former primary, and a lock was granted")
    assert max(holders) == 1 + len(case.second_holders), holders


def test_an_uptime_check_makes_a_short_restart_end_a_lease(bed: Bed, start: Callable[..., Program], tmp_path: Path) -> None:
    servers = Balanced(bed, start, tmp_path, WITH_UPTIME)
    for sentinel in SENTINELS:
        bed.cmd(sentinel, "SENTINEL", "SET", "mymaster", "down-after-milliseconds", 30_000)  # the default, so there is no failover
    with quorlock.Client(servers.url, ttl=20, wait=60) as client:
        lease = client.acquire("job")
        bed.ask("kill", FORMER)
        bed.ask("start", FORMER)
        assert lease.wait_lost(40) and lease.lost_reason == "expired"


def test_rise_30_makes_a_failover_outlast_the_default_ttl(bed: Bed, start: Callable[..., Program], tmp_path: Path) -> None:
    servers = Balanced(bed, start, tmp_path, ROLE_ONLY.replace("inter 1s", "inter 1s rise 30"))
    with quorlock.Client(servers.url, wait=60) as client:
        lease = client.acquire("job")
        servers.fail_over("kill")
        assert lease.wait_lost(30) and lease.lost_reason == "expired"
