"""The first stage of a pipeline whose stages are processes in three languages: takes a lock for each parcel, and gives it away with the
parcel. At each moment one process has it, whatever becomes of the others.

    python pipeline_take.py 20 | node pipeline_work.js | pipeline_finish

A line is a lock's name and its export. That is a secret: send it only where you would send a password.
"""

import os
import sys

import quorlock


def main(parcels: int = 20) -> None:
    with quorlock.Client(os.environ.get("REDIS_URLS", "redis://localhost").split(","), ttl=10, server_timeout=2) as client:
        for number in range(parcels):
            # Waits while another pipeline has this parcel.
            lease = client.acquire(f"parcel/{number}", wait=60)
            # Nothing is renewed from here on: the next stage has one TTL to adopt it.
            print(lease.name, lease.export(), flush=True)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
