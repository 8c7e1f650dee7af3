"""Distributed locks on Redis and Valkey, and atomic updates of what they guard.

A client knows one server, or several independent ones (a quorum). It gives locks; a lock that is held is a lease.

    client = quorlock.Client("redis://localhost")
    with client.lock("orders/42", wait=5) as lease:
        store.write(row, fence=lease.fence)

What locks are used for: `lock_all` (several at once), `semaphore`, `rw_lock`, `election`, and `run_once` for a job that
many workers start.

`client.atomic()` gives the atomic updates: compare and set, counters with a limit, transfers, transactions, replacements,
and writes that refuse a stale fencing token. `client.rate_limit(name, limit, per)` gives a limit that processes share.

`Client` blocks, `AsyncClient` is for asyncio; their names and signatures are the same. Durations are seconds (an int
or a float) or a `datetime.timedelta`. `...` as an option's default means: what the client says, else the package's
default. Every error is a `QuorlockError`; its subclasses say what to do about it.
"""

from ._async import AsyncClient
from ._async_atomic import AsyncAtomic, AsyncTransaction
from ._async_election import AsyncElection
from ._async_lock import AsyncLease, AsyncLock, AsyncRwLock, AsyncSemaphore
from ._async_rate_limit import AsyncRateLimit
from ._async_run_once import AsyncRunOnce
from ._atomic import Balances
from ._base import Duration
from ._decorators import current_lease
from ._errors import (
    ClosedError,
    ConflictError,
    DeadlockError,
    InternalError,
    InvalidArgumentError,
    LockBusyError,
    LockLostError,
    QuorlockError,
    ServerRefusedError,
    StaleFenceError,
    UnavailableError,
)
from ._fence import FenceGate
from ._info import Histogram, Holder, LockInfo, ServerStats, ServerStatus, Stats
from ._memory import MemoryServer
from ._quorlock import VERSION as __version__
from ._rate_limit import Decision
from ._run_once import AsyncJobFunction, JobFunction, JobOutcome, JobResult
from ._signals import release_on_signal
from ._sync import Client
from ._sync_atomic import Atomic, Transaction
from ._sync_election import Election
from ._sync_lock import Lease, Lock, RwLock, Semaphore
from ._sync_rate_limit import RateLimit
from ._sync_run_once import RunOnce

__all__ = [
    "AsyncAtomic",
    "AsyncClient",
    "AsyncElection",
    "AsyncJobFunction",
    "AsyncLease",
    "AsyncLock",
    "AsyncRateLimit",
    "AsyncRunOnce",
    "AsyncRwLock",
    "AsyncSemaphore",
    "AsyncTransaction",
    "Atomic",
    "Balances",
    "Client",
    "ClosedError",
    "ConflictError",
    "DeadlockError",
    "Decision",
    "Duration",
    "Election",
    "FenceGate",
    "Histogram",
    "Holder",
    "InternalError",
    "InvalidArgumentError",
    "JobFunction",
    "JobOutcome",
    "JobResult",
    "Lease",
    "Lock",
    "LockBusyError",
    "LockInfo",
    "LockLostError",
    "MemoryServer",
    "QuorlockError",
    "RateLimit",
    "RunOnce",
    "RwLock",
    "Semaphore",
    "ServerRefusedError",
    "ServerStats",
    "ServerStatus",
    "StaleFenceError",
    "Stats",
    "Transaction",
    "UnavailableError",
    "__version__",
    "current_lease",
    "release_on_signal",
]
