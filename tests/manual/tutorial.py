"""Follows docs/tutorial.md in two terminals, with the demo's packages. Only Redis's port differs from the page.

Each row of a table types into one terminal, which must then print the row's code spans and nothing else. `…` stands for any text, and a
fencing token for any other.
"""

import os
import pty
import re
import select
import signal
import socket
import sqlite3
import tempfile
import termios
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from pages import BLOCK, ROOT, page_of

PORT = "7379"
KEYS = {"": "", "Enter": "\n", "Ctrl-Z": "\x1a"}
PROMPT = "<prompt>"
HANG_LIMIT_S = 120
# A program that should wait gets this long to show that it does not.
SILENCE_S = 0.5
# The blocks, the rows of the tables, and the headings.
STEPS = re.compile(BLOCK.pattern + r"|^\| ([AB]) \|([^|]*)\|([^|]*)\|$|^## ([^\n]*)", re.DOTALL | re.MULTILINE)


class Terminal:
    """An interactive Bash with job control. It does not echo what is typed."""

    def __init__(self, folder):
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.chdir(folder)
            settings = termios.tcgetattr(0)
            settings[3] &= ~termios.ECHO
            termios.tcsetattr(0, termios.TCSANOW, settings)
            # A test runner may ignore these, and the jobs would inherit that.
            for number in (signal.SIGTSTP, signal.SIGHUP):
                signal.signal(number, signal.SIG_DFL)
            environment = {"PATH": os.environ["PATH"], "PS1": PROMPT, "VIRTUAL_ENV_DISABLE_PROMPT": "1", "HISTFILE": "", "LANG": "C.UTF-8"}
            os.execvpe("bash", ["bash", "--norc", "--noediting", "-i"], environment | {"TERM": "dumb", "BASH_SILENCE_DEPRECATION_WARNING": "1"})
        self.unread, self.is_at_prompt = "", False
        self.wait_for_prompt()

    def close(self):
        """Hangs up, which also ends the shell's jobs."""
        os.close(self.fd)
        os.waitpid(self.pid, 0)

    def read(self, seconds):
        if not select.select([self.fd], [], [], max(seconds, 0))[0]:
            return False
        self.unread += os.read(self.fd, 65536).decode()
        self.is_at_prompt |= PROMPT in self.unread
        return True

    def text(self):
        return " ".join(self.unread.replace(PROMPT, " ").split())

    def wait_until(self, condition, what):
        deadline = time.monotonic() + HANG_LIMIT_S
        while not condition():
            assert self.read(deadline - time.monotonic()), f"expected {what}, but the terminal has {self.text()!r}"

    def wait_for_prompt(self):
        self.wait_until(lambda: self.is_at_prompt, "a prompt")

    def press(self, key):
        os.write(self.fd, key.encode())

    def start(self, command):
        self.wait_for_prompt()
        assert not self.text(), f"the page does not show {self.text()!r}"
        self.unread, self.is_at_prompt = "", False
        self.press(f"{command}\n")

    def run(self, command):
        self.start(f"{command}; echo status $?")
        self.wait_for_prompt()
        assert self.text().endswith("status 0"), f"{command}: {self.text()}"
        self.unread = ""

    def expect(self, spans):
        pattern = re.sub(r"\d{16}", r"\\d{16}", ".*".join(map(re.escape, re.split(" ?… ?", " ".join(spans)))))
        self.wait_until(lambda: re.match(pattern, self.text()), spans)
        while self.read(SILENCE_S):
            pass
        assert re.fullmatch(pattern, self.text()), f"expected {spans}, but the terminal has {self.text()!r}"
        self.unread = ""


def stop_redis(folder):
    """The page stops it, unless a step has failed."""
    with suppress(FileNotFoundError, ProcessLookupError):
        os.kill(int((folder / "redis.pid").read_text()), signal.SIGKILL)


def follow(page, clone, stack):
    """Returns the balance after each section that has a table."""
    folder, balances = clone / "target/demo/node/tutorial", {}
    stack.callback(stop_redis, folder)
    terminals = {name: stack.enter_context(closing(Terminal(clone))) for name in "AB"}
    steps = STEPS.findall(page)
    for (language, block, name, typed, printed, heading), following in zip(steps, [*steps[1:], None], strict=True):
        if heading:
            section = heading
        elif language == "sh":
            for terminal in terminals.values() if "activate" in block else [terminals["A"]]:
                for line in block.splitlines():
                    terminal.run(line)
        elif language:
            (folder / block.split()[1]).write_text(block)
        else:
            terminal, typed = terminals[name], typed.strip()
            # Output that the page shows later must not be there yet.
            for other in terminals.values() if typed else ():
                other.read(0)
                assert not other.text(), f"{other.text()!r} came before {typed} in {section}"
            if typed in KEYS:
                terminal.press(KEYS[typed])
            else:
                terminal.start(typed.strip("`"))
            terminal.expect(re.findall("`(.*?)`", printed))
            if not following[2]:
                for terminal in terminals.values():
                    terminal.wait_for_prompt()
                with closing(sqlite3.connect(folder / "bank.db")) as db:
                    (balances[section],) = db.execute("SELECT balance FROM account").fetchone()
                print(f"ok tutorial: {section}", flush=True)
    return list(balances.values())


with ExitStack() as stack:
    clone = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    (clone / "target/demo/node").mkdir(parents=True)
    for name in ("target/demo/python", "target/demo/node/node_modules"):
        (clone / name).symlink_to((ROOT / name).resolve(strict=True))
    with socket.create_server(("127.0.0.1", 0)) as free:
        page = page_of("locked.py").replace(PORT, str(free.getsockname()[1]))
    balances = follow(page, clone, stack)
assert balances == [1, 3, 4, 6, 7], f"only the first and the third step lose an update, but the balances were {balances}"
print("ok tutorial: the stored balances")
