"""A nightly report on several machines, each with a scheduler of its own, so that no machine has to live: it is made once a night.

    python scheduler_singleton.py [nights] [seconds that a night takes] [seconds that the clock of this machine is ahead]
"""

import os
import sys
import time

import quorlock

# If a machine dies at its work, another one begins it anew after this TTL.
client = quorlock.Client(os.environ.get("REDIS_URLS", "redis://localhost").split(","), ttl=3)


def main(nights: int = 3, length: float = 3, ahead: float = 0) -> None:
    # If the last report is still being made, the next one waits for it instead of being skipped.
    job = client.scheduled("report", overlap="wait")

    def report(run: quorlock.JobRun) -> str:
        print(f"making report {round(run.tick.timestamp() / length)} in process {os.getpid()}", flush=True)
        time.sleep(length / 2)
        return f"made by process {os.getpid()}"

    tonight = int((time.time() + ahead) / length)
    for night in range(tonight + 1, tonight + 1 + nights):
        time.sleep(max(0, night * length - time.time() - ahead))
        # The tick is the scheduled time, so all machines mean the same night although their clocks differ. One of them makes the
        # report, and the others wait to take over.
        outcome = job.at(night * length).attempt(report)
        print(f"report {night}: {outcome.value if outcome.ran else f'skipped ({outcome.skipped})'}", flush=True)
    client.close()


if __name__ == "__main__":
    main(*map(int, sys.argv[1:2]), *map(float, sys.argv[2:]))
