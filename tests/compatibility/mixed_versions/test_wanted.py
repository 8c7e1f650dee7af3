"""A holder of this version learns of the last release's waiters, which announce nothing."""

import pytest

from .deployments import cases

pytestmark = pytest.mark.slow


@cases(kinds=[("lock", "lock"), ("read", "write"), ("only_permit", "only_permit"), ("leader", "leader")])
def test_a_waiter_of_the_last_release_makes_a_lease_wanted(connect, peers, kinds):
    released, current = connect(peers["released"]), connect(peers["current"])
    assert not current(f"(lease := LEASES[{kinds[0]!r}](client, name, 60)).wait_wanted(0.1)")
    waiter = released.enqueue(kinds[1])
    assert current("lease.wait_wanted(30)")
    assert current("lease.release()")
    assert waiter.fence() > current("lease.fence")
    waiter.release()
