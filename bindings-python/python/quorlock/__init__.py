"""Distributed locks with fencing tokens, fair waiting and automatic renewal.

Locks are stored in Redis, Valkey, PostgreSQL, MySQL, etcd or ZooKeeper. Acquiring one returns a lease, which is renewed in the
background until you release it:

    client = quorlock.Client("redis://localhost")
    with client.lock("orders/42", wait=5) as lease:
        database.write(row, fence=lease.fence)

A client also provides multi-locks (`lock_all`), semaphores (`semaphore`), read-write locks (`rw_lock`), leader election
(`election`), single-flight (`get_or_run`), run-once jobs (`run_once`), scheduled jobs (`scheduled`), rate limits
(`rate_limit`) and atomic updates of Redis values (`atomic`).

`Client` is blocking, and `AsyncClient` has the same API for asyncio. Durations are seconds (an int or a float) or a
`datetime.timedelta`. A default of `...` means the client's setting, or else the library's default. Every error derives
from `QuorlockError`.
"""

from ._async import AsyncClient
from ._async_atomic import AsyncAtomic, AsyncTransaction
from ._async_election import AsyncElection
from ._async_lock import AsyncLease, AsyncLock, AsyncRwLock, AsyncSemaphore
from ._async_rate_limit import AsyncRateLimit
from ._async_run_once import AsyncRunOnce
from ._async_scheduled import AsyncScheduledJob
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
    ResultNotStoredError,
    ServerRefusedError,
    SharedFailureError,
    StaleFenceError,
    UnavailableError,
)
from ._fence import FenceGate
from ._info import Histogram, Holder, LockInfo, RateLimitStats, ServerStats, ServerStatus, Stats
from ._job_record import JobRecord, RunRecord
from ._memory import MemoryServer
from ._quorlock import VERSION as __version__
from ._rate_limit import Decision
from ._run_once import AsyncJobFunction, JobFunction, JobOutcome, JobResult
from ._scheduled import AsyncScheduledFunction, JobRun, ScheduledFunction, TickOutcome, current_run
from ._signals import release_on_signal
from ._status import Status
from ._sync import Client
from ._sync_atomic import Atomic, Transaction
from ._sync_election import Election
from ._sync_lock import Lease, Lock, RwLock, Semaphore
from ._sync_rate_limit import RateLimit
from ._sync_run_once import RunOnce
from ._sync_scheduled import ScheduledJob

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
    "AsyncScheduledFunction",
    "AsyncScheduledJob",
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
    "JobRecord",
    "JobResult",
    "JobRun",
    "Lease",
    "Lock",
    "LockBusyError",
    "LockInfo",
    "LockLostError",
    "MemoryServer",
    "QuorlockError",
    "RateLimit",
    "RateLimitStats",
    "ResultNotStoredError",
    "RunOnce",
    "RunRecord",
    "RwLock",
    "ScheduledFunction",
    "ScheduledJob",
    "Semaphore",
    "ServerRefusedError",
    "ServerStats",
    "ServerStatus",
    "SharedFailureError",
    "StaleFenceError",
    "Stats",
    "Status",
    "TickOutcome",
    "Transaction",
    "UnavailableError",
    "__version__",
    "current_lease",
    "current_run",
    "release_on_signal",
]
