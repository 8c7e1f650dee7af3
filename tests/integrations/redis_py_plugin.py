"""A plugin for redis-py's own tests, which then find our classes under its names."""

import redis.asyncio.lock
import redis.lock
from quorlock.compat.redis_lock import AsyncLock, Lock

redis.lock.Lock, redis.asyncio.lock.Lock = Lock, AsyncLock
