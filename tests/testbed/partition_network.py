"""Machines that are network namespaces behind one router, which can drop the packets between two groups of them.

The process that uses this module must run under `ISOLATED`. It is then the router, and reaches all machines. It has no link to the host's
network, and its processes end with it.
"""

import os
import subprocess
import time
from pathlib import Path

from databases import program

ISOLATED = ["setpriv", "--pdeathsig=KILL", "unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
CUT_TABLE = 7
"""The routing table for the packets that cross the cut. One route in it drops them all, so the cut begins at one instant."""


def address(machine):
    return f"10.77.{machine}.2"


def ip(*commands, on=()):
    subprocess.run([*on, program("ip"), "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


class Machines:
    """Machines have numbers. `folder` becomes a file system in memory, so that the host's disk has no effect."""

    def __init__(self, folder):
        assert os.getpid() == 1, "this process is not isolated"
        self.folder, self.entries = folder, {}
        subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)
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

    def log(self, machine):
        return (self.folder / f"{machine}.log").open("ab")

    def start(self, machine, *command):
        with self.log(machine) as log:
            subprocess.Popen([*self.on(machine), *map(str, command)], cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def run(self, *command):
        done = subprocess.run(list(map(str, command)), cwd=self.folder, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"

    def cut(self, these, those):
        pairs = [pair for one in these for other in those for pair in ((one, other), (other, one))]
        rules = (f"rule add from {address(source)} to {address(target)} lookup {CUT_TABLE}" for source, target in pairs)
        ip(*rules, f"route add blackhole default table {CUT_TABLE}")

    def heal(self):
        ip(f"route flush table {CUT_TABLE}")

    def logs(self):
        return "".join(f"== {log.name}\n{log.read_text(errors='replace')}" for log in sorted(self.folder.glob("*.log")))
