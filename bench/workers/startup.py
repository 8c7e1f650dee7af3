"""A program for the test `startup`: startup.py LIBRARY URL. It takes a lock, and prints a line. With the library `none` it only prints."""
import sys

library, url = sys.argv[1:]
if library == "quorlock":
    import quorlock

    with quorlock.Client(url).lock("startup"):
        print("held", flush=True)
elif library == "redis-py":
    import redis

    with redis.Redis.from_url(url).lock("startup", timeout=30):
        print("held", flush=True)
else:
    print("held", flush=True)
