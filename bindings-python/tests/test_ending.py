"""The end of a Python program, whoever brings it about, gives back what it held; until then its clean-up may use locks."""

import ctypes
import signal
import threading
from collections.abc import Callable

import pytest
from bed import finish, python, until

import quorlock

Keys = Callable[[], list[str]]

CLIENT = "import os, signal, sys, threading, quorlock; client = quorlock.Client(sys.argv[1]); lease = client.acquire('a')\n"
ENDS = {
    "the last line": ("", 0),
    "an exception": ("raise SystemExit(3)", 3),
    "os._exit, as RQ ends its children": ("os._exit(4)", 4),
    "a forked child": ("child = os.fork()\nif child: lease.release(); os.waitpid(child, 0)\nelse: kept = client.acquire('b'); os._exit(0)", 0),
    "raise_signal, as uvicorn ends": (
        "signal.signal(signal.SIGTERM, print); signal.signal(signal.SIGTERM, signal.SIG_DFL); signal.raise_signal(signal.SIGTERM)",
        -signal.SIGTERM,
    ),
    "a signal": ("os.kill(os.getpid(), signal.SIGTERM); threading.Event().wait()", -signal.SIGTERM),
    "a signal while it waits": (
        "threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGTERM)).start(); client.acquire('a')",
        -signal.SIGTERM,
    ),
}


@pytest.mark.parametrize("end", ENDS)
def test_what_a_program_holds_is_free_after_its_end(url: str, keys: Keys, end: str) -> None:
    code, status = ENDS[end]
    process = python(CLIENT + code, url)
    assert (*finish(process), process.returncode) == ("", "", status)
    assert keys() == []


CLEAN_UPS = {
    "a handler from before the import": """
import atexit, sys
def bye():
    with client.lock("cleanup", wait=1): print("cleaned")
atexit.register(bye)
import quorlock
client = quorlock.Client(sys.argv[1])
client.acquire("a").release()
""",
    "one that releases": """
import atexit, sys
atexit.register(lambda: print("cleaned") if lease.release() else None)
import quorlock
lease = quorlock.Client(sys.argv[1]).acquire("a")
""",
    "one with a client of its own": """
import atexit, sys, quorlock
def bye():
    with quorlock.Client(sys.argv[1]).lock("cleanup", wait=1): print("cleaned")
atexit.register(bye)
""",
    "one that joins a daemon thread": """
import atexit, sys, threading
ended = threading.Event()
def work():
    ended.wait()
    with client.lock("cleanup", wait=1): print("cleaned")
def bye():
    ended.set()
    thread.join()
atexit.register(bye)
import quorlock
client = quorlock.Client(sys.argv[1])
thread = threading.Thread(target=work, daemon=True)
thread.start()
""",
    "a finalizer": """
import sys, quorlock
class Job:
    def __init__(self): self.lease = quorlock.Client(sys.argv[1]).acquire("a")
    def __del__(self): print("cleaned") if self.lease.release() else None
job = Job()
""",
    "a finalizer that waits": """
import sys, quorlock
class Job:
    def __init__(self):
        self.client = quorlock.Client(sys.argv[1])
        self.lease = self.client.acquire("a")
    def __del__(self):
        try: self.client.acquire("a", wait=0.2)
        except self.busy: print("cleaned")
Job.busy = quorlock.LockBusyError
job = Job()
""",
    "a generator that is left open": """
import sys, quorlock
def rows():
    with quorlock.Client(sys.argv[1]).lock("a"):
        try: yield 1
        finally: print("cleaned")
opened = rows()
next(opened)
""",
}


@pytest.mark.parametrize("clean_up", CLEAN_UPS)
def test_clean_up_at_the_end_may_use_locks(url: str, keys: Keys, clean_up: str) -> None:
    process = python(CLEAN_UPS[clean_up], url)
    assert (*finish(process), process.returncode) == ("cleaned\n", "", 0)
    assert keys() == []


def test_a_program_may_end_while_daemon_threads_use_locks(url: str) -> None:
    code = """
import sys, threading, time, quorlock
client = quorlock.Client(sys.argv[1], ttl=2)
held = client.acquire("held")
def loop(wait):
    while True:
        try: client.acquire("held", wait=wait)
        except quorlock.QuorlockError: pass
for number in range(12): threading.Thread(target=loop, args=(number % 3 / 100,), daemon=True).start()
time.sleep(0.05)
"""
    for _ in range(5):
        for process in [python(code, url) for _ in range(4)]:
            assert (*finish(process), process.returncode) == ("", "", 0)


def test_what_another_thread_raises_ends_a_wait(client: quorlock.Client, other: quorlock.Client, keys: Keys) -> None:
    """As Dramatiq ends a job whose time is over."""

    class TimeLimit(Exception):
        pass

    ended: list[BaseException] = []

    def work() -> None:
        try:
            client.acquire("a")
        except BaseException as error:
            ended.append(error)

    with other.lock("a"):
        thread = threading.Thread(target=work)
        thread.start()
        until(lambda: len(keys()) > 1)  # it stands in the queue
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread.ident or 0), ctypes.py_object(TimeLimit))
        thread.join(10)
        assert [type(error) for error in ended] == [TimeLimit]
    until(lambda: keys() == [])
