"""A holder resumes its session although members are frozen or slow. Each member is a proxy in front of one server."""

import time

import pytest
from programs import eventually
from shared_fixtures import on_backends

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]

FROZEN = "login-delay=600000"


@pytest.fixture
def holder_with(bed, start_server, connect_with_defaults):
    """Returns the lease of a client whose URL has this many members."""

    def holder_with(members):
        # A standalone server is refused under several addresses.
        server = start_server(members=members)
        address, hosts = ",".join(server.hosts), [bed.ask("proxy", server.hosts[0]).removeprefix("redis://") for _ in range(members)]
        return connect_with_defaults(server.url.replace(address, ",".join(hosts))).acquire("job", ttl=120, wait=30)

    return holder_with


def seconds_until_renewed(lease):
    began = time.monotonic()
    eventually(lease.extend)
    return time.monotonic() - began


def test_a_frozen_leader_earns_no_longer_turn_during_the_election(bed, holder_with):
    """With turns that double, the frozen member would keep the others waiting from 7 s to 15 s."""
    lease = holder_with(3)
    bed.ask("proxy-set", 0, FROZEN)
    for follower in (1, 2):
        bed.ask("proxy-set", follower, "refuse")
    bed.ask("proxy-set", 0, "cut")
    time.sleep(9)
    for follower in (1, 2):
        bed.ask("proxy-set", follower, "accept")
    assert seconds_until_renewed(lease) < 3


def test_a_frozen_member_behind_a_load_balancer_is_left_before_the_login_times_out(bed, holder_with):
    lease = holder_with(1)
    bed.ask("proxy-set", 0, FROZEN)
    bed.ask("proxy-set", 0, "cut")
    time.sleep(0.7)
    # Only new connections reach another member.
    bed.ask("proxy-set", 0, "pass")
    assert seconds_until_renewed(lease) < 5


@pytest.mark.parametrize("members", [1, 3])
def test_members_that_all_answer_late_are_still_used(bed, holder_with, members):
    lease = holder_with(members)
    for setting in ("login-delay=2500", "cut"):
        for member in range(members):
            bed.ask("proxy-set", member, setting)
    assert seconds_until_renewed(lease) < 15
    assert lease.release()
