"""The verdicts, and the journal that all work appends to. The order of its lines shows an overlap without comparing clocks."""

import itertools
from typing import NamedTuple

OVERLAP = "overlap"
LOCK_LEFT = "lock left"
NO_EXIT = "no exit"
CRASH = "crash"
HANG = "hang"
WORK_DROPPED = "work dropped"


class Failure(Exception):
    def __init__(self, verdict, detail):
        super().__init__(f"{verdict}: {detail}")
        self.verdict = verdict


def require(condition, verdict, detail):
    if not condition:
        raise Failure(verdict, detail)


class Entry(NamedTuple):
    instance: str
    fence: int
    what: str
    """One of step, lost, nested and done from the work, or next from the successor."""


class Journal:
    def __init__(self, path):
        self.path, self.entries, self.offset = path, [], 0
        path.write_text("")

    def log(self, instance, fence, what):
        with open(self.path, "a") as file:
            file.write(f"{instance} {fence} {what}\n")

    def read(self):
        """Returns all entries. Each must either continue the work before it, or have a larger fencing token."""
        with open(self.path) as file:
            file.seek(self.offset)
            *lines, _incomplete = file.read().split("\n")
        for line in lines:
            self.offset += len(line) + 1
            instance, fence, what = line.split()
            self.entries.append(entry := Entry(instance, int(fence), what))
            for last in self.entries[-2:-1]:
                continues = (last.instance, last.fence) == (entry.instance, entry.fence) and last.what != "done"
                require(entry.fence > last.fence or continues, OVERLAP, f"{entry} follows {last}")
        return self.entries

    def phases(self, work):
        """Returns what was logged since the work began, without consecutive repeats."""
        return [what for what, _ in itertools.groupby(entry.what for entry in self.read() if entry.fence >= work.fence)]

    def __repr__(self):
        return "\n".join([f"{entry} * {len(list(repeats))}" for entry, repeats in itertools.groupby(self.entries)][-10:])
