"""Hammers a rate limit: worker.py URL take|acquire SECONDS LIMIT BURST. run.py says what it tells."""

import sys
import time

import quorlock

url, mode, seconds, limit, burst = sys.argv[1:]
limiter = quorlock.Client(url, server_timeout=5).rate_limit("api", int(limit), 1, burst=int(burst))
limiter.peek()
print("ready", flush=True)
sys.stdin.readline()
end = time.monotonic() + float(seconds)
admitted = decisions = 0
while time.monotonic() < end:
    if mode == "take":
        admitted += limiter.take().allowed
        decisions += 1
    else:
        admitted += limiter.acquire().allowed
print(admitted, decisions, flush=True)
