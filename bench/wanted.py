"""Count the round trips on Redis from a waiter's call of `acquire` until the holder's `wait_wanted` returns.

    PYTHONPATH=FOLDER python3 bench/wanted.py [--trace]

It counts as round_trips.py does, and both clients are behind its proxy. A waiter arrives in the queue with its first request if its client
has waited for any lock in the last 5 s. Otherwise it first finds the lock busy and then subscribes, which takes two more round trips.
"""

import argparse
import contextlib

from round_trips import RUNS, Client, prepared

PROGRAM = """
import sys, threading, quorlock
holder, waiter = (quorlock.Client(sys.argv[1], server_timeout=10) for _ in range(2))
name, kind, is_subscribed = input().split()
def lock(client):
    return client.semaphore(name, 2) if kind == "semaphore" else client.lock(name)
# The signal is for the first holder. A semaphore's fence is then another holder's, so its client asks the server after the announcement.
leases = [lock(holder).acquire() for _ in range(2 if kind == "semaphore" else 1)]
assert lock(waiter).try_acquire() is None
if is_subscribed == "True":
    with holder.lock(name + "-other"):
        try:
            waiter.acquire(name + "-other", wait=0.3)
        except quorlock.LockBusyError:
            pass
assert not leases[0].wait_wanted(0.3)
print(flush=True)
input()
threading.Thread(target=lock(waiter).acquire, daemon=True).start()
assert leases[0].wait_wanted()
print(flush=True)
input()
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trace", action="store_true", help="print the requests of each round trip to stderr")
    trace = parser.parse_args().trace
    with prepared("redis") as server:

        def count(kind: str, is_subscribed: bool, run: int) -> int:
            with contextlib.closing(Client(server, PROGRAM, trace and run == 0)) as client:
                client.run(f"{kind}-{is_subscribed}-{run}", kind, str(is_subscribed), counted=False)
                return client.run()

        print("| round trips | from the request that queues the waiter | from the call of a client that is not subscribed |\n|---|---|---|")
        for kind in ("lock", "semaphore"):
            print(f"| {kind} |", *(f"{min(count(kind, is_subscribed, run) for run in range(RUNS))} |" for is_subscribed in (True, False)))


if __name__ == "__main__":
    main()
