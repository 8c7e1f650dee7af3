"""Gives out 100 coupons, at most one to each customer, together with any other workers in any language.

    python coupon_claims.py CUSTOMER...
"""

import asyncio
import os
import sys

import quorlock

CLAIM = """
if redis.call('SISMEMBER', KEYS[1], ARGV[1]) == 1 then return 'already claimed' end
if redis.call('SCARD', KEYS[1]) >= tonumber(ARGV[2]) then return 'sold out' end
redis.call('SADD', KEYS[1], ARGV[1])
return 'granted'
"""


async def claim(atomic: quorlock.AsyncAtomic, customer: str) -> None:
    answer = await atomic.eval("coupon:winners", CLAIM, [customer, 100])
    assert isinstance(answer, bytes)
    print(customer, answer.decode())


async def main() -> None:
    async with quorlock.AsyncClient(os.environ.get("REDIS_URLS", "redis://localhost"), server_timeout=10) as client:
        await asyncio.gather(*(claim(client.atomic(), customer) for customer in sys.argv[1:]))


asyncio.run(main())
