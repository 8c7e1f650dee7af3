"""A lock does not outlive `max_hold` or a shortened TTL on the server, and never ends before its lease."""

import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from .helpers import KEY

pytestmark = on_backends("etcd", "postgresql")

# etcd rounds up to whole seconds, has a minimum of two, and looks for expired leases twice a second.
ROUNDING = 3
HOLDER = """
import os, quorlock, time
lease = quorlock.Client(os.environ["QUORLOCK_URL"]).acquire("job", ttl=15, max_hold=16)
print("acquired")
time.sleep(11)  # Two renewals.
print("ready to crash")
time.sleep(600)
"""


@pytest.fixture
def client(url):
    with quorlock.Client(url, wait=60) as client:
        yield client


@pytest.mark.slow
@pytest.mark.parametrize("fate", ["hangs", "crashes"])
def test_the_lock_is_free_after_max_hold(client, start, fate):
    started = time.monotonic()
    holder = start("python", "-c", HOLDER)
    holder.expect("acquired")
    acquired = time.monotonic()
    if fate == "crashes":
        holder.expect("ready to crash")
        holder.kill()
    with client.lock("job"):
        assert started + 16 <= time.monotonic() < acquired + 16 + ROUNDING + 3


def test_a_shorter_extension_neither_shortens_nor_restarts_the_ttl(server, client):
    lease = client.acquire("job", ttl=600, renew=False)
    eventually(lambda: server.left(KEY)[0] < 597_000)
    lease.extend(60)
    assert 500_000 < server.left(KEY)[0] < 597_000


@pytest.mark.slow
def test_a_shorter_extension_keeps_the_lock_for_its_ttl(server, client):
    lease = client.acquire("job", ttl=60, renew=False, label="report")
    eventually(lambda: server.left(KEY)[0] < 53_000)
    for _ in range(2):
        lease.extend(55)
        assert lease.remaining > 50
        assert server.left(KEY)[0] / 1000 >= lease.remaining
        assert server.left(KEY)[0] <= 56_000
    state = client.inspect("job")
    assert (state.fence, state.holder.label) == (lease.fence, "report")
    assert lease.release() and not server.left(KEY)
