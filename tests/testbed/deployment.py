"""What an event needs to know about a set of servers."""

import re
import signal
import time
from pathlib import Path

from databases import LOCAL


def until(condition, what, timeout=120):
    """Returns the condition's first true result."""
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)
    return result


def matching_lines(files, pattern):
    return [line for file in files for line in Path(file).read_text(errors="replace").splitlines() if re.search(pattern, line)]


class Deployment:
    """Members are numbered as in `ports`. Each subclass also has:

    - `url(hosts)`, without the password, and `leader()`: the member that takes the writes, or None if all are equal
    - `pids(member)`: its processes, with the main one first
    - `kill(member)`, and `start(member)`, which returns when the member serves
    - `switch_over()` if `SWITCHES_OVER`, and `is_replaced(member)` if `FAILS_OVER`
    - `complaints()`: the warnings and errors in the servers' logs
    - `set_password(password)`, and `leftovers(names)`: what the servers still have of these locks
    """

    ports: list[int]
    machines = ()
    """One for each member, unless all are local."""
    MEMBERS: int
    HAS_LEADER = True
    FAILS_OVER = False
    """Another member takes over from a failed leader by itself."""
    SWITCHES_OVER = True
    REPLICATES_UPDATES = False
    """It has atomic updates, and no event may undo one."""
    SHUTDOWN = signal.SIGTERM
    IS_REUSED = True
    """It is slow to start, and recovers completely from every event."""

    def machine(self, member):
        """A sentinel shares the machine of a server."""
        return self.machines[member % self.MEMBERS] if self.machines else LOCAL

    def hosts(self, members):
        return [f"{self.machine(member).host}:{self.ports[member]}" for member in members]

    def seeds(self):
        """Returns the members that the URL lists."""
        return list(range(self.MEMBERS))

    def followers(self):
        leader = self.leader()
        return [member for member in range(self.MEMBERS) if member != leader]

    def lock_name(self, name):
        return name

    def reset(self):
        """Prepares it for another event."""

    def sync_every_write(self):
        """Makes writes wait for the disk, unless they do by default."""

    def await_maintenance(self):
        """Returns when the next member may be restarted."""

    def rotate_password(self, password, file: Path):
        self.set_password(password)
        write_password(file, password)


def write_password(file, password):
    file.with_suffix(".new").write_text(f"{password}\n")
    file.with_suffix(".new").rename(file)
