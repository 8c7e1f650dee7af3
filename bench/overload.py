"""Measure the grants of one hot lock against the offered load, with 20 ms of latency, and then those of a rate limit on a quorum.

It measures the quorlock that this Python imports, and exits with status 1 if a figure misses its aim. The aims are for a release build.
"""

import argparse
import asyncio
import contextlib
import sys

import rate_overload
from proxy import with_latency
from round_trips import SERVERS, url_at
from steady_traffic import PRIMITIVES, offer

LATENCY = 0.02
# The least share of its capacity that a plain lock must keep.
AIM = 0.8
PARTS = [*SERVERS, "quorum", "rate-limit"]
UNSUPPORTED = {("quorum", "semaphore"), ("mariadb", "semaphore"), ("mariadb", "writer")}


def measure(backend: str, options: argparse.Namespace) -> list[str]:
    """Print the backend's rows, and return the aims that they miss."""
    misses = []
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(contextlib.closing(SERVERS[kind]())) for kind in (["redis"] * 3 if backend == "quorum" else [backend])]
        urls = [url_at(server, stack.enter_context(with_latency(server.port, LATENCY))) for server in servers]
        for primitive in options.primitives:
            if (backend, primitive) in UNSUPPORTED:
                continue
            guard = PRIMITIVES[primitive]
            capacity = asyncio.run(offer(urls, guard, None, options.seconds, options.clients)).grants_per_second
            runs = [asyncio.run(offer(urls, guard, load * capacity, options.seconds, options.clients)) for load in (2, 10)]
            shares = " | ".join(f"{run.grants_per_second / capacity:.0%}" for run in runs)
            longest = max(run.longest_wait for run in runs)
            recovery = "failed" if runs[-1].recovery is None else f"{runs[-1].recovery:.2f} s"
            print(f"| {backend} | {primitive} | {capacity:.1f} | {shares} | {longest:.2f} s | {recovery} |", flush=True)
            if primitive == "lock" and min(run.grants_per_second for run in runs) < AIM * capacity:
                misses.append(f"{backend}: an overloaded lock must keep {AIM:.0%} of its capacity")
    return misses


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--primitives", nargs="+", choices=PRIMITIVES, default=list(PRIMITIVES))
    parser.add_argument("--clients", type=int, default=4)
    parser.add_argument("--seconds", type=float, default=6)
    parser.add_argument("--rate-seconds", type=float, default=20)
    options = parser.parse_args()
    misses = []
    if backends := [part for part in options.only if part != "rate-limit"]:
        print("| Backend | Primitive | Capacity, grants/s | At 2 times | At 10 times | Longest call | First call afterwards |")
        print("|---" * 7 + "|")
        for backend in backends:
            misses += measure(backend, options)
        print()
    if "rate-limit" in options.only:
        misses += rate_overload.run(options.rate_seconds)
    if misses:
        sys.exit("\n".join(f"missed: {miss}" for miss in misses))


if __name__ == "__main__":
    main()
