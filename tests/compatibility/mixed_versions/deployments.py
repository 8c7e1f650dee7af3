"""The deployments, and what each offers."""

import pytest
from bed import Bed
from shared_fixtures import LAUNCHERS

# The testbed's command for each deployment of Redis.
REDIS = {"redis": ["server"], "quorum": ["servers", 3], "cluster": ["cluster", 3], "sentinel": ["sentinels", 1]}
ALL = {*REDIS, "postgresql", "mysql", "mysql-9", "etcd", "zookeeper"}
ONE_PRIMARY = REDIS.keys() - {"quorum"}
READ_WRITE = ALL - {"mysql", "mysql-9"}
SEMAPHORES = READ_WRITE - {"quorum"}
EXACT_KEYS = {*REDIS, "zookeeper"}

# The primitives that not every deployment offers.
OFFERED = {
    **dict.fromkeys(["read", "write", "shared_job"], READ_WRITE),
    **dict.fromkeys(["only_permit", "one_of_three_permits", "two_of_three_permits", "permit_job"], SEMAPHORES),
    **dict.fromkeys(["drop_in", "strict"], ONE_PRIMARY),
    "bucket": REDIS,
}


class Redis:
    def __init__(self, backend):
        self.bed = Bed()
        self.url = self.bed.ask(*REDIS[backend])

    def close(self):
        self.bed.close()


def launch(backend):
    """Returns an object with `close`, and a `url` that has a word for each server of a quorum."""
    return Redis(backend) if backend in REDIS else LAUNCHERS[backend]()


def cases(backends=ALL, kinds=((),), exact_keys=(False, True)):
    """Runs a test on these backends, with and without `exact_keys`, wherever they offer it.

    With `kinds`, it runs for each tuple of primitives, which it gets as the argument `kinds`. The drop-in always has exact keys.
    """
    rows = [
        pytest.param(backend, exact, row, marks=pytest.mark.xdist_group(backend), id="-".join([backend, *["exact_keys"] * exact, *row]))
        for backend in sorted(backends)
        for exact in exact_keys
        for row in kinds
        if all(backend in OFFERED.get(kind, ALL) for kind in row) and (backend in EXACT_KEYS if exact else "drop_in" not in row)
    ]
    return pytest.mark.parametrize(("backend", "exact_keys", "kinds"), rows)
