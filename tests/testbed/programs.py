"""Child processes whose output a test can wait for, and polling with a timeout."""

import contextlib
import os
import re
import signal
import subprocess
import threading
import time

from bed import ROOT

NODE_MODULES = ROOT / "target/integrations/node_modules"


def eventually(condition, describe=lambda: "the condition was not met within 60 s"):
    """Polls `condition` until it returns a true value, and returns that value. An OSError counts as false."""
    end = time.monotonic() + 60
    while True:
        with contextlib.suppress(OSError):
            if found := condition():
                return found
        assert time.monotonic() < end, describe()
        time.sleep(0.02)


class Program:
    """A process in its own session. On a terminal, `out` has both output streams."""

    def __init__(self, words, folder, env, terminal):
        self.out = self.err = ""
        master, slave = os.openpty() if terminal else (None, subprocess.PIPE)
        words = ["setsid", *["--ctty"] * terminal, *map(str, words)]
        self.process = p = subprocess.Popen(words, cwd=folder, env=env, stdin=slave, stdout=slave, stderr=slave)
        if terminal:
            os.close(slave)
        self.stdin = master or p.stdin.fileno()
        streams = {"out": master} if terminal else {"out": p.stdout.fileno(), "err": p.stderr.fileno()}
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
        os.write(self.stdin, text.encode())

    def expect(self, pattern):
        """Waits until the output matches the regular expression, and returns the match."""
        return eventually(lambda: re.search(pattern, repr(self), re.DOTALL), self.__repr__)

    def exits(self, status=0):
        """Waits for the process, and for all others that share its output. Checks its exit status, unless `status` is None."""
        self.process.wait()
        for reader in self.readers:
            reader.join()
        assert status in (None, self.process.returncode), f"{self.process.returncode}: {self}"
        return self

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
