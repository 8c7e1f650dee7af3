"""Serves a page from a Redis cache. When many threads and processes miss it together, only one of them renders it.

    python cache_stampede.py [threads] [seconds that rendering takes]
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import quorlock
import redis

URLS = os.environ.get("REDIS_URLS", "redis://localhost").split(",")
cache = redis.Redis.from_url(URLS[0], decode_responses=True)
# After a crash, the other processes wait for one TTL.
client = quorlock.Client(URLS, ttl=3, server_timeout=1)


def page(path: str, seconds: float) -> str:
    key = f"pages{path}"

    def read() -> str | None:
        html: str | None = cache.get(key)
        return html

    def render_and_save(_lease: quorlock.Lease) -> str:
        print("rendering", flush=True)
        time.sleep(seconds)
        html = "<p>news</p>" * 100_000
        cache.set(key, html, ex=300)
        return html

    return client.get_or_run(key, read, render_and_save, wait=60)


def main(threads: str = "20", seconds: str = "0.2") -> None:
    with client, ThreadPoolExecutor(int(threads)) as pool:
        pages = list(pool.map(lambda _: page("/home", float(seconds)), range(int(threads))))
    print(f"served {len(pages)} pages of {len(pages[0])} characters")


if __name__ == "__main__":
    main(*sys.argv[1:])
