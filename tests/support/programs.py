"""Programs that a test starts, and what they print."""

import contextlib
import os
import re
import signal
import subprocess
import threading
import time

from bed import ROOT

NODE = ROOT / "target/outside/node_modules"
BINARY = ROOT / "target/ci/quorlock"


def eventually(condition, why=lambda: "in vain"):
    """Gives what the condition gives, once that is something. An OSError is nothing."""
    end = time.monotonic() + 60
    while True:
        with contextlib.suppress(OSError):
            if found := condition():
                return found
        assert time.monotonic() < end, why()
        time.sleep(0.02)


class Program:
    """In a session of its own. On a terminal all that it prints is in `out`."""

    def __init__(self, words, folder, env, terminal):
        self.out = self.err = ""
        ours, theirs = os.openpty() if terminal else (None, subprocess.PIPE)
        words = ["setsid", *["--ctty"] * terminal, *map(str, words)]
        self.process = p = subprocess.Popen(words, cwd=folder, env=env, stdin=theirs, stdout=theirs, stderr=theirs)
        if terminal:
            os.close(theirs)
        self.keyboard = ours or p.stdin.fileno()
        streams = {"out": ours} if terminal else {"out": p.stdout.fileno(), "err": p.stderr.fileno()}
        self.readers = [threading.Thread(target=self.read, args=stream, daemon=True) for stream in streams.items()]
        for reader in self.readers:
            reader.start()

    def read(self, name, descriptor):
        with contextlib.suppress(OSError):
            while more := os.read(descriptor, 65536):
                setattr(self, name, getattr(self, name) + more.decode(errors="replace"))

    def __repr__(self):
        return self.out + self.err

    def type(self, text):
        os.write(self.keyboard, text.encode())

    def says(self, pattern):
        return eventually(lambda: re.search(pattern, repr(self), re.DOTALL), self.__repr__)

    def ends(self, status=0):
        """Waits until it has ended so (None: anyhow), and so has all that shares its output."""
        self.process.wait()
        for reader in self.readers:
            reader.join()
        assert status in (None, self.process.returncode), f"{self.process.returncode}: {self}"
        return self

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
