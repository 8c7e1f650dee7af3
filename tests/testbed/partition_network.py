"""Machines that are network namespaces behind one router, which can drop the packets between two groups of them.

The process that uses this module must run under `ISOLATED`. It is then the router, and reaches all machines. It has no link to the host's
network, and its processes end with it.
"""

import os
import subprocess
import tempfile
import time
from pathlib import Path

from databases import Machine, program

ISOLATED = ["setpriv", "--pdeathsig=KILL", "unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
NOT_ROOT = ["unshare", "--map-user=65534", "--map-group=65534"]
"""Databases refuse to run as root."""
CUT_TABLE = 7
"""The routing table for the packets that cross the cut. One route in it drops them all, so the cut begins at one instant."""


def address(machine):
    return f"10.77.{machine}.2"


def ip(*commands, on=()):
    subprocess.run([*on, program("ip"), "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


class Machines:
    """Machines have numbers. `folder` becomes a file system in memory for all temporary files, so that the host's disk has no effect."""

    def __init__(self, folder):
        assert os.getpid() == 1, "this process is not isolated"
        self.folder, self.entries = folder, {}
        subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)
        # In a shared folder, the testbed would delete the files of servers whose processes are invisible from here.
        os.environ["TMPDIR"] = tempfile.tempdir = str(folder)
        ip("link set lo up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def on(self, machine):
        """Returns the words that run a command on this machine, which is created if necessary."""
        if machine not in self.entries:
            pid, link, router = subprocess.Popen(["unshare", "--net", "sleep", "infinity"]).pid, f"to{machine}", f"10.77.{machine}.1"
            while os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net"):
                time.sleep(0.01)
            self.entries[machine] = ["nsenter", f"--target={pid}", "--net"]
            ip(f"link add {link} type veth peer name eth0 netns {pid}", f"addr add {router}/24 dev {link}", f"link set {link} up")
            interface = [f"addr add {address(machine)}/24 dev eth0", "link set eth0 up", f"route add default via {router}"]
            ip("link set lo up", *interface, on=self.entries[machine])
        return self.entries[machine]

    def for_server(self, machine):
        return Machine(address(machine), (*self.on(machine), *NOT_ROOT))

    def log(self, machine):
        return (self.folder / f"{machine}.log").open("ab")

    def cut(self, these, those):
        pairs = [pair for one in these for other in those for pair in ((one, other), (other, one))]
        rules = (f"rule add from {address(source)} to {address(target)} lookup {CUT_TABLE}" for source, target in pairs)
        ip(*rules, f"route add blackhole default table {CUT_TABLE}")

    def heal(self):
        ip(f"route flush table {CUT_TABLE}")

    def logs(self):
        logs = sorted(log for pattern in ("*.log", "*/*.log", "**/log") for log in self.folder.glob(pattern) if log.is_file())
        return "".join(f"== {log.relative_to(self.folder)}\n{log.read_text(errors='replace')}" for log in logs)
