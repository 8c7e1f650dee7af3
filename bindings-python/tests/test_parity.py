"""The blocking and the asyncio classes have the same names and signatures, and both match the documented verbs."""

import inspect

import pytest

import quorlock

PAIRS = [
    (quorlock.Client, quorlock.AsyncClient),
    (quorlock.Lock, quorlock.AsyncLock),
    (quorlock.Lease, quorlock.AsyncLease),
    (quorlock.Atomic, quorlock.AsyncAtomic),
    (quorlock.Transaction, quorlock.AsyncTransaction),
    (quorlock.RateLimit, quorlock.AsyncRateLimit),
    (quorlock.Semaphore, quorlock.AsyncSemaphore),
    (quorlock.RwLock, quorlock.AsyncRwLock),
    (quorlock.Election, quorlock.AsyncElection),
    (quorlock.RunOnce, quorlock.AsyncRunOnce),
    (quorlock.ScheduledJob, quorlock.AsyncScheduledJob),
]
VERBS = {
    quorlock.Client: {"lock", "acquire", "try_acquire", "locked", "ping", "inspect", "break_lock", "stats", "prometheus", "close"}
    | {"atomic", "rate_limit", "adopt", "lock_all", "semaphore", "rw_lock", "election", "run_once", "from_redis"}
    | {"scheduled", "job_record", "job_metrics", "names", "status", "rate_limit_stats", "get_or_run"},
    quorlock.Lock: {"name", "acquire", "try_acquire"},
    quorlock.Lease: {"name", "fence", "held", "remaining", "lost", "lost_reason", "ensure_held", "confirm", "extend"}
    | {"release", "export", "wait_lost", "wait_wanted", "names", "downgrade"},
    quorlock.Atomic: {"compare_and_set", "decrement_if_at_least", "increment_if_at_most", "transfer", "transaction"}
    | {"replace", "eval", "fenced_get", "fenced_set", "fenced_update"},
    quorlock.Transaction: {"attempt", "get", "read", "queue"},
    quorlock.RateLimit: {"name", "take", "acquire", "peek", "reset", "give_back", "plus"},
    quorlock.Semaphore: {"name", "acquire", "try_acquire", "holders", "available"},
    quorlock.RwLock: {"name", "read", "write"},
    quorlock.Election: {"name", "campaign", "leader", "watch", "run"},
    quorlock.RunOnce: {"name", "run", "attempt", "result", "forget"},
    quorlock.ScheduledJob: {"name", "at", "again", "run", "attempt", "record", "forget"},
}
# `transaction` gives what is awaited; `watch` gives what is looped over.
LOCAL = {"stats", "prometheus", "lock", "locked", "ensure_held", "atomic", "rate_limit", "transaction", "queue", "watch", "plus"}
LOCAL |= {"lock_all", "semaphore", "rw_lock", "election", "run_once", "from_redis", "scheduled", "at", "again", "rate_limit_stats"}


def public(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


@pytest.mark.parametrize(("sync", "twin"), PAIRS)
def test_names_and_signatures(sync: type, twin: type) -> None:
    assert public(sync) == public(twin) == VERBS[sync]
    assert inspect.signature(sync) == inspect.signature(twin)
    for name in public(sync):
        one, other = inspect.getattr_static(sync, name), inspect.getattr_static(twin, name)
        if isinstance(one, property):
            assert isinstance(other, property)
            continue
        if isinstance(one, classmethod):
            one, other = one.__func__, other.__func__
        local = name in LOCAL or sync is quorlock.RwLock
        assert inspect.iscoroutinefunction(other) != local and not inspect.iscoroutinefunction(one)
        ours, theirs = inspect.signature(one).parameters, inspect.signature(other).parameters
        assert list(ours) == list(theirs)
        for parameter in ours:
            assert ours[parameter].kind == theirs[parameter].kind
            assert ours[parameter].default == theirs[parameter].default
            if parameter not in ("body", "read", "make"):
                assert ours[parameter].annotation == theirs[parameter].annotation


def test_everything_public_is_documented() -> None:
    for name in quorlock.__all__:
        if name in ("Duration", "__version__"):
            continue
        thing = getattr(quorlock, name)
        assert thing.__doc__, name
        for member in public(thing) - public(Exception) - public(OSError) - public(tuple):
            static = inspect.getattr_static(thing, member)
            assert static.__doc__ or not callable(static) and not isinstance(static, property), f"{name}.{member}"
