"""A normal exit releases a program's leases after its cleanup code. A signal does so only after `release_on_signal`."""

import ctypes
import signal
import threading
import time
from collections.abc import Callable

import pytest
from bed import Bed, connect, finish, line, python, until

import quorlock

Keys = Callable[[], list[str]]

CLIENT = "import os, signal, sys, threading, quorlock; client = quorlock.Client(sys.argv[1]); lease = client.acquire('a')\n"
EXITS = {
    "the last line": ("", 0),
    "an exception": ("raise SystemExit(3)", 3),
    "a thread that has ended": ("threading.Thread(target=lambda: globals().update(kept=client.acquire('b'))).start()", 0),
    "an uncaught Ctrl-C": ("sys.excepthook = lambda *_: None\nraise KeyboardInterrupt", -signal.SIGINT),
}
SIGNALS = {
    "raise_signal, as in uvicorn": (
        "signal.signal(signal.SIGTERM, print); signal.signal(signal.SIGTERM, signal.SIG_DFL); opt_in(); signal.raise_signal(signal.SIGTERM)"
    ),
    "a signal": "opt_in(); os.kill(os.getpid(), signal.SIGTERM); threading.Event().wait()",
    "a signal while it waits": "opt_in(); threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGTERM)).start(); client.acquire('a')",
}


def ttl(url: str, name: str) -> float:
    """Return the remaining TTL on the server, in seconds."""
    with connect(url) as plain:
        return float(plain.pttl(f"lock:{{{name}}}")) / 1000


@pytest.mark.parametrize("end", EXITS)
def test_a_normal_exit_releases_all_leases(url: str, keys: Keys, end: str) -> None:
    code, status = EXITS[end]
    process = python(CLIENT + code, url)
    assert (*finish(process), process.returncode) == ("", "", status)
    assert keys() == []


@pytest.mark.parametrize("end", ["os._exit(4)", "os.kill(os.getpid(), signal.SIGTERM)", "signal.raise_signal(signal.SIGTERM)"])
def test_a_signal_and_os_exit_leave_the_lease_to_its_ttl(url: str, end: str) -> None:
    process = python(CLIENT + end, url)
    assert (*finish(process), process.returncode) == ("", "", 4 if "_exit" in end else -signal.SIGTERM)
    assert ttl(url, "a") > 10


@pytest.mark.parametrize("end", SIGNALS)
def test_release_on_signal_frees_the_lock(url: str, keys: Keys, end: str) -> None:
    process = python(CLIENT + "opt_in = quorlock.release_on_signal\n" + SIGNALS[end], url)
    assert (*finish(process), process.returncode) == ("", "", -signal.SIGTERM)
    until(lambda: keys() == [])


@pytest.mark.parametrize("write", ["pass", "client.atomic().compare_and_set('done', None, 'yes')"])
def test_after_the_signal_no_work_is_recorded(url: str, write: str) -> None:
    """A signal to the process group also ends the job's child, so the job returns early."""
    code = f"""
quorlock.release_on_signal()
def job(lease):
    signal.raise_signal(signal.SIGTERM)
    {write}
client.run_once("job", keep=600).run(job)
print("done", flush=True)
"""
    process = python(CLIENT + code, url)
    assert (*finish(process), process.returncode) == ("", "", -signal.SIGTERM)
    with quorlock.Client(url, wait=20) as client, connect(url) as plain:
        assert client.run_once("job", keep=600).run(lambda _: b"again") == b"again"
        assert not plain.exists("done")


def test_a_forked_child_inherits_release_on_signal_and_releases_only_its_own_leases(url: str, keys: Keys) -> None:
    code = """
import warnings; warnings.simplefilter("ignore", DeprecationWarning)
quorlock.release_on_signal()
if os.fork() == 0:
    kept = client.acquire("b")
    os.kill(os.getpid(), signal.SIGTERM)
    threading.Event().wait()
os._exit(os.WTERMSIG(os.wait()[1]))
"""
    process = python(CLIENT + code, url)
    assert (*finish(process), process.returncode) == ("", "", signal.SIGTERM)
    until(lambda: keys() == ["lock:{a}"])
    assert ttl(url, "a") > 10


@pytest.mark.parametrize(("take", "servers"), [("client.semaphore('s', 2, n=2).acquire()", 1), ("client.rw_lock('s').write().acquire()", 3)])
def test_release_on_signal_keeps_a_shared_lock_until_the_process_is_dead(bed: Bed, take: str, servers: int) -> None:
    """A frozen server keeps the process alive long after a majority has answered."""
    urls = bed.servers(servers)
    code = f"""
import os, sys, time, quorlock
quorlock.release_on_signal()
client = quorlock.Client(sys.argv[1:], server_timeout=2)
lease = {take}
while True:
    os.write(1, b"%f\\n" % time.monotonic())
    time.sleep(0.005)
"""
    process = python(code, *urls)
    line(process)
    with quorlock.Client(urls, server_timeout=2, wait=10) as client:
        client.ping(5)
        if servers > 1:
            bed.ask("freeze", 2)
        sent = time.monotonic()
        process.terminate()
        with eval(take, {"client": client}):
            taken = time.monotonic()
    assert max(map(float, finish(process)[0].split()), default=0) < taken
    assert taken - sent > 0.5, "the lock must stay held until the kernel has killed the process"


def test_nothing_is_patched_and_no_signal_is_handled_or_received(url: str) -> None:
    code = """
import glob, os, signal, sys, threading
def mask(status, kind):
    with open(status) as lines:
        return next(int(line.split()[1], 16) for line in lines if line.startswith(kind))
def state():
    # glibc handles signal 33 itself from the first thread on.
    return os._exit, signal.raise_signal, [mask("/proc/self/status", kind) & 0x7FFFFFFF for kind in ("SigCgt", "SigIgn", "SigBlk")]
before = state()
import quorlock
with quorlock.Client(sys.argv[1]).lock("a"):
    assert state() == before
    others = [path for path in glob.glob("/proc/self/task/*/status") if f"/{os.getpid()}/" not in path]
    assert len(others) >= 2 and all(mask(path, "SigBlk") >> (signal.SIGTERM - 1) & 1 for path in others)
"""
    process = python(code, url)
    assert (*finish(process), process.returncode) == ("", "", 0)


@pytest.mark.parametrize("work", ["threading.Event().wait()", "while True: time.sleep(0.0001)"])
def test_the_lease_of_a_daemon_thread_is_left_to_its_ttl(url: str, keys: Keys, work: str) -> None:
    """The end of the interpreter kills a thread that wakes up, in the middle of its work."""
    code = f"""
import time
def job():
    global kept
    kept = client.acquire("job")
    holds.set()
    {work}
holds = threading.Event()
threading.Thread(target=job, daemon=True).start()
holds.wait()
"""
    process = python(CLIENT + code, url)
    assert (*finish(process), process.returncode) == ("", "", 0)
    assert keys() == ["lock:{job}"] and ttl(url, "job") > 10


@pytest.mark.parametrize("renew", [False, True])
def test_the_exit_releases_the_forgotten_lease_of_a_collected_client(url: str, keys: Keys, renew: bool) -> None:
    code = f"""
import gc, logging, sys, warnings, quorlock
warnings.simplefilter("ignore", ResourceWarning)
logging.disable()
quorlock.Client(sys.argv[1], server_timeout=2).acquire("a", renew={renew})
gc.collect()
print("forgotten", flush=True)
sys.stdin.readline()
"""
    with connect(url) as plain:
        keys()
        before = len(plain.client_list())
        process = python(code, url)
        assert line(process) == "forgotten"
        until(lambda: (len(plain.client_list()) > before) == renew)
    assert keys() == ["lock:{a}"]
    assert (*finish(process), process.returncode) == ("", "", 0)
    assert keys() == []


CLEANUPS = {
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


@pytest.mark.parametrize("cleanup", CLEANUPS)
def test_cleanup_code_at_exit_can_use_locks(url: str, keys: Keys, cleanup: str) -> None:
    process = python(CLEANUPS[cleanup], url)
    assert (*finish(process), process.returncode) == ("cleaned\n", "", 0)
    assert keys() == []


@pytest.mark.slow
def test_a_program_exits_cleanly_while_daemon_threads_use_locks(url: str) -> None:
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


def test_an_asynchronous_exception_cancels_a_wait(client: quorlock.Client, other: quorlock.Client, keys: Keys) -> None:
    """Dramatiq ends a job in this way when its time limit expires."""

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
        until(lambda: len(keys()) > 1)  # The thread is in the queue.
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread.ident or 0), ctypes.py_object(TimeLimit))
        thread.join(10)
        assert [type(error) for error in ended] == [TimeLimit]
    until(lambda: keys() == [])


def test_a_handler_can_close_a_client_while_another_is_created_or_closed(bed: Bed) -> None:
    """A signal handler or `__del__` runs between any two lines. Here a trace function closes a client at each of them."""
    code = """
import sys, quorlock
first = quorlock.Client(sys.argv[1])
def trace(frame, event, argument):
    if frame.f_globals.get("__package__") == "quorlock":
        first.close()
        return trace
sys.settrace(trace)
for _ in range(2):
    with quorlock.Client(sys.argv[1], server_timeout=5) as client, client.lock("job"):
        pass
sys.settrace(None)
print("done")
"""
    assert finish(python(code, bed.server())) == ("done\n", "")
