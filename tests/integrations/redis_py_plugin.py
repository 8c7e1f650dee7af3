"""A pytest plugin for redis-py's own tests. It replaces redis-py's lock classes with the drop-ins."""

import redis.asyncio.lock
import redis.lock
from quorlock.compat.redis_lock import AsyncLock, Lock

redis.lock.Lock, redis.asyncio.lock.Lock = Lock, AsyncLock
