"""The cases of features.py: what each one asks of a worker at a given size."""
from collections.abc import Callable
from typing import NamedTuple

type Setup = dict[str, str | int]
"""The fields of the command `setup` (README.md: feature workers)."""

DAY_MS = 86_400_000
# No caller gets near this limit, so every refusal is an error.
TOKENS = 100_000_000
# A semaphore that is not meant to be full has this many free permits, which limits the number of callers.
FREE_PERMITS = 256
# By default, a row is skipped if its callers would use more names than this at once. A peer then needs seconds for one call.
MAX_NAMES_IN_USE = 10_000
SCRIPT = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end return #KEYS"


class Case(NamedTuple):
    title: str
    """`{}` stands for the size."""
    setup: Callable[[int], Setup]
    sizes: tuple[int, ...] = (0,)
    holders: str | None = None
    """A feature that is called `size` times first, and keeps what it acquires."""
    needs_lead_in: bool = False
    """The state expires within `size` milliseconds, so untimed calls restore it before each turn."""
    is_contended: bool = False


def plain(feature: str) -> Callable[[int], Setup]:
    return lambda size: {"feature": feature, "size": size}


def own_names(feature: str, script: str = "") -> Callable[[int], Setup]:
    return lambda size: {"feature": feature, "size": size, "names": size, "script": script}


def one_limit(*, strict: bool, limit: int, per_ms: int) -> Setup:
    return {"feature": "rate-limit", "strict": int(strict), "limit": limit, "per_ms": per_ms}


def user_limits(*, strict: bool) -> Callable[[int], Setup]:
    # Tokens return so slowly that a user's state still exists at the next call.
    return lambda size: {"feature": "user-limits", "size": size, "strict": int(strict), "limit": TOKENS // size, "per_ms": DAY_MS}


CASES = {
    "lock": Case("lock", plain("lock")),
    "lock-callback": Case("lock with a callback", plain("lock-callback")),
    "multi-lock": Case("multi-lock of {}", own_names("multi-lock"), (5, 200)),
    "semaphore": Case("semaphore, {} other holders", lambda size: plain("semaphore")(size + FREE_PERMITS), (0, 1000), holders="hold-permit"),
    "full-semaphore": Case("full semaphore of {}", plain("semaphore"), (4,), is_contended=True),
    "read-lock": Case("read lock, {} other readers", plain("read-lock"), (0, 100), holders="hold-reader"),
    "write-lock": Case("write lock", plain("write-lock")),
    "rate-limit": Case("token bucket", lambda _: one_limit(strict=False, limit=TOKENS, per_ms=1000)),
    "rate-limit-users": Case("token buckets of {} users", user_limits(strict=False), (1000,)),
    "strict-limit": Case("strict limit, full log of {} ms", lambda size: one_limit(strict=True, limit=1_000_000, per_ms=size), (64,),
                         needs_lead_in=True),
    "strict-limit-users": Case("strict limits of {} users", user_limits(strict=True), (1000,)),
    "run-once": Case("run-once, new result of {} B", plain("new-job"), (16,)),
    "run-once-cached": Case("run-once, cached result of {} B", plain("cached-job"), (16, 16_384)),
    "transaction": Case("transaction, keys: {}", own_names("transaction"), (1, 10)),
    "script": Case("script, keys: {}", own_names("script", SCRIPT), (1, 100)),
}
