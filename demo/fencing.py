"""The fencing demo: five workers share a lock and a list, and every 5 s the one that holds the lock is frozen past the end
of its lease, right before it writes. Once the store ignores the fence, once it checks it; both at the same time.

Usage: fencing.py FOLDER SECONDS, with a Python that has quorlock; FOLDER gets the servers' logs.
"""

import queue
import signal
import sys
import time
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

import quorlock
from processes import Event, Failure, Server, Worker

WORKERS = 5
EVERY = 5
"""Seconds from one freeze to the next."""
LIMIT = 60
"""Seconds without any event, after which something must be wrong."""
HEADINGS = ["freezes", "acknowledged", "lost", "refused", "violations"]


class Run:
    """One of the two: a store, its workers, and what becomes of them. Times are ns of CLOCK_MONOTONIC."""

    def __init__(self, fenced: bool, seconds: int, folder: Path, stack: ExitStack) -> None:
        self.store = "checks" if fenced else "ignores"
        self.server = stack.enter_context(closing(Server(2 if fenced else 1, folder)))
        self.begin = self.due = time.monotonic_ns()
        self.last_freeze = self.begin + (seconds - EVERY) * 10**9
        """None begins later than that: there must be time for somebody else to go on."""
        self.events: queue.Queue[Event] = queue.Queue()
        self.frozen: Worker | None = None
        self.running: set[Worker] = set()
        for number in range(1, WORKERS + 1):
            program = [sys.executable, str(Path(__file__).parent / "python" / "appender.py")]
            options = [self.server.url, str(number), str(seconds), "fenced" if fenced else "unfenced"]
            worker = Worker(f"worker {number}", [*program, *options], self.events)
            self.running.add(stack.enter_context(closing(worker)))
        self.told: Counter[str] = Counter()
        """How many events of each kind there were."""
        self.acknowledged: set[int] = set()
        self.freezes = self.lost = self.violations = 0

    def go_on(self) -> None:
        """Takes in what workers have told, freezes and continues them."""
        while not self.events.empty():
            event = self.events.get()
            self.take(event)
            if self.frozen:
                self.thaw_after(event, self.frozen)
            elif event.kind == "checked" and self.due <= event.t <= self.last_freeze:
                self.freeze(event.worker, event.details["write_at"])

    def take(self, event: Event) -> None:
        self.told[event.kind] += 1
        if event.kind == "wrote":
            self.acknowledged.add(event.details["number"])
        if event.kind == "ended":
            self.running.discard(event.worker)
            if event.details["status"] != 0:
                raise Failure(f"{event.worker.language} ended with status {event.details['status']}")

    def freeze(self, worker: Worker, write_at: int) -> None:
        worker.freeze()
        now = time.monotonic_ns()
        if now >= write_at:
            worker.thaw()  # Too late: it may have written already. The next one, then.
            return
        self.frozen, self.due = worker, now + EVERY * 10**9
        self.freezes += 1
        self.say(f"{worker.language} holds the lock and is about to write: frozen with SIGSTOP")

    def thaw_after(self, event: Event, frozen: Worker) -> None:
        """Once the lock has gone to another worker. In turn, that one has read already when the late write comes, or has
        written."""
        until = "read" if self.freezes % 2 else "wrote"
        if event.worker is not frozen and event.kind == until or self.running == {frozen}:
            self.say(f"{frozen.language} continued: {event.worker.language} {event.kind} meanwhile")
            frozen.thaw()
            self.frozen = None

    def judge(self) -> None:
        with quorlock.Client(self.server.url) as client:
            numbers, notes = client.atomic().transaction(["list", "journal"], lambda tx: (tx.get("list"), tx.read("LRANGE", "journal", 0, -1)))
        kept = {int(number) for number in (numbers or b"").split()}
        self.lost = len(self.acknowledged - kept)
        assert isinstance(notes, list)
        newest = 0
        for fence in map(int, notes):
            # Two were in the critical section at once, and the store let the older one through.
            self.violations += fence < newest
            newest = max(newest, fence)

    def say(self, text: str) -> None:
        print(f"{(time.monotonic_ns() - self.begin) / 1e9:6.2f} s  {self.store:7}  {text}", flush=True)

    def row(self) -> str:
        figures = [self.freezes, len(self.acknowledged), self.lost, self.told["refused"], self.violations]
        return f"{self.store + ' the fence':17}" + "".join(f"{figure:>14}" for figure in figures)


def main() -> None:
    folder, seconds = Path(sys.argv[1]), int(sys.argv[2])
    # As any other end, so that `with` does its work.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        with ExitStack() as stack:
            runs = [Run(fenced, seconds, folder, stack) for fenced in (False, True)]
            follow(runs)
            for run in runs:
                run.judge()
        print(f"\n{'the store':17}" + "".join(f"{heading:>14}" for heading in HEADINGS))
        print("\n".join(run.row() for run in runs) + "\n")
        print(verdict(*runs))
    except Failure as failure:
        print(f"demo: FAILED: {failure}")
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(130)


def follow(runs: list[Run]) -> None:
    """Until all workers have ended."""
    quiet = time.monotonic()
    while any(run.running for run in runs):
        if any(not run.events.empty() for run in runs):
            quiet = time.monotonic()
        elif time.monotonic() > quiet + LIMIT:
            raise Failure(f"no worker has told anything for {LIMIT} s")
        for run in runs:
            run.go_on()
        time.sleep(0.005)


def verdict(unfenced: Run, fenced: Run) -> str:
    """The last line; raises Failure if not everything happened that should."""
    if not unfenced.lost or not unfenced.violations:
        raise Failure("no update was lost, although nothing checked the fence")
    if fenced.lost or fenced.violations:
        raise Failure(f"{fenced.lost} lost updates and {fenced.violations} violations behind the fence")
    if not 0 < fenced.freezes <= fenced.told["refused"]:
        raise Failure(f"{fenced.told['refused']} of {fenced.freezes} late writes were refused")
    return f"demo: OK: {unfenced.lost} updates lost without the fence, 0 with it"


if __name__ == "__main__":
    main()
