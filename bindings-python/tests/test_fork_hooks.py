"""Forks beside the log handlers that quorlock's thread runs, and forks that skip Python's hooks."""

import pytest
from bed import Bed, finish, python
from test_hosts import GREEN, green

PRELUDE = """
import ctypes, functools, io, logging, os, signal, sys, time, traceback, warnings
from time import sleep as block
warnings.simplefilter("ignore")

def until(condition, sleep=block):
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end
        sleep(0.002)

def spawn_child(work, fork=None):
    if child := (fork or os.fork)():
        return child
    signal.alarm(40)
    try:
        print(work(), flush=True)
    except BaseException:
        traceback.print_exc()
    os._exit(0)

def in_child(work, fork=None):
    assert os.waitpid(spawn_child(work, fork), 0)[1] == 0

started, finished, forks = [], [], []

def log_to(write):
    class File(io.FileIO):
        def write(self, data):
            started.append(bytes(data))
            write()
            finished.append(bytes(data))
            return len(data)
    logging.basicConfig(stream=io.TextIOWrapper(io.BufferedWriter(File(os.devnull, "w"))))

def overlap_a_fork():
    until(lambda: forks)
    block(0.05)

def connect():
    import quorlock
    client = quorlock.Client(sys.argv[1], server_timeout=5)
    # This runs just before quorlock's hook.
    os.register_at_fork(before=functools.partial(forks.append, 1))
    return client

def lose(name="a"):
    import quorlock
    lease = client.acquire(name)
    client.break_lock(name)
    try:
        lease.release()
    except quorlock.LockLostError:
        pass

def log_a_line():
    unfinished = len(started) - len(finished)
    logging.warning("a line")
    return f"{unfinished} unfinished"

def log_a_loss(sleep=block):
    lose(name := f"child-{os.getpid()}")
    until(lambda: any(f"lease lost name={name}".encode() in line for line in finished), sleep)
    return "logged"
"""


def run(code: str, url: str = "memory://forks") -> list[str]:
    process = python(PRELUDE + code, url)
    output, errors = finish(process)
    assert (errors, process.returncode) == ("", 0), errors
    return output.splitlines()


def test_a_child_can_log_to_the_file_that_quorlocks_thread_was_writing() -> None:
    program = """
log_to(overlap_a_fork)
client = connect()
lose()
until(lambda: started)
in_child(log_a_line)
print(log_a_loss())
"""
    assert run(program) == ["0 unfinished", "logged"]


def test_a_handler_can_need_a_mutex_that_the_fork_hook_of_a_later_import_takes() -> None:
    program = """
import quorlock, threading
mutex = threading.Lock()
os.register_at_fork(before=mutex.acquire, after_in_parent=mutex.release, after_in_child=mutex.release)
def write():
    overlap_a_fork()
    with mutex:
        pass
log_to(write)
client = connect()
lose()
until(lambda: started)
in_child(lambda: len(started) - len(finished))
"""
    assert run(program) == ["0"]


def test_a_fork_waits_for_one_event_of_a_backlog() -> None:
    program = """
log_to(lambda: len(finished) < 6 and until(lambda: len(forks) > len(finished)))
client = connect()
for number in range(30):
    lose(f"a{number}")
for count in range(1, 6):
    until(lambda: len(started) == count)
    in_child(lambda: (len(started), len(finished)))
forks.append(1)
print(log_a_loss(), sum(b"lease lost" in line for line in finished))
"""
    assert run(program) == [*(str((count, count)) for count in range(1, 6)), "logged 31"]


@pytest.mark.timing
def test_only_the_first_fork_waits_for_a_stuck_handler_and_for_one_second() -> None:
    program = """
def delay():
    start = time.monotonic()
    if not (child := os.fork()):
        os._exit(0)
    print(time.monotonic() - start, flush=True)
    os.waitpid(child, 0)
log_to(lambda: until(lambda: len(forks) == 4))
client = connect()
delay()
lose()
until(lambda: started)
delay()
delay()
forks.append(1)
log_a_loss()
"""
    idle, first, second = map(float, run(program))
    assert idle < 0.5 and 1 <= first < 1.5 and second < 0.5


@pytest.mark.slow
@pytest.mark.parametrize(("name", "error"), [("SIGINT", "KeyboardInterrupt()"), ("SIGTERM", "SystemExit(3)")])
def test_a_signal_during_the_wait_raises_in_the_parent_after_the_fork(name: str, error: str) -> None:
    """Python ignores an exception in a fork hook, including the hooks of `logging` and of the program."""
    program = f"""
def write():
    overlap_a_fork()
    if len(started) == 1:
        os.kill(os.getpid(), signal.{name})
        block(0.05)
signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
log_to(write)
client = connect()
os.register_at_fork(before=lambda: None, after_in_parent=lambda: None)
lose()
until(lambda: started)
try:
    in_child(lambda: in_child(log_a_line) or "forked again")
except BaseException as error:
    os.wait()
    print(repr(error), flush=True)
in_child(log_a_loss)
print(log_a_loss())
"""
    assert run(program) == ["0 unfinished", "forked again", error, "logged", "logged"]


@pytest.mark.slow
def test_a_signal_handler_can_fork_during_the_wait_of_another_fork() -> None:
    program = """
def write():
    overlap_a_fork()
    if len(started) == 1:
        os.kill(os.getpid(), signal.SIGUSR1)
        block(0.05)
signal.signal(signal.SIGUSR1, lambda *_: in_child(log_a_line))
log_to(write)
client = connect()
lose("a"), lose("b")
until(lambda: started)
in_child(log_a_line)
print(log_a_loss())
"""
    assert run(program) == ["0 unfinished", "0 unfinished", "logged"]


@pytest.mark.slow
def test_a_signal_handler_can_fork_while_its_thread_waits_for_a_lock(url: str) -> None:
    """One child works inside the handler. The other returns to its parent's call, which must fail there and go on in the parent."""
    program = """
import quorlock, threading
def on_signal(*_):
    in_child(lambda: (log_a_line(), log_a_loss()))
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
        held.release()
def send_signal():
    until(lambda: started and client.inspect("busy").waiters)
    signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
signal.signal(signal.SIGUSR1, on_signal)
log_to(overlap_a_fork)
client = connect()
held = client.acquire("busy")
lose()
threading.Thread(target=send_signal).start()
try:
    print(client.acquire("busy").release())
except quorlock.UnavailableError:
    print("unavailable", log_a_loss())
"""
    assert run(program, url) == ["('0 unfinished', 'logged')", "unavailable logged", "True"]


@pytest.mark.slow
def test_a_handler_can_fork_and_its_child_gets_none_of_the_parents_events() -> None:
    program = """
import threading
class Handler(logging.Handler):
    def handle(self, record):
        if "lease lost" not in record.getMessage():
            return
        started.append(record)
        if len(started) == 1:
            return until(lambda: forks)  # so that the other events arrive as one batch
        if len(started) == 2:
            start = time.monotonic()
            if child := os.fork():
                print("delayed", time.monotonic() - start >= 1, "status", os.waitpid(child, 0)[1], flush=True)
            else:
                print(client.acquire("child").release(), flush=True)
                this = threading.current_thread()
                return threading.Thread(target=lambda: (this.join(30), os._exit(this.is_alive()))).start()
        print(record.quorlock["name"], flush=True)
        finished.append(record)
logging.basicConfig(handlers=[Handler()])
client = connect()
lose("a")
until(lambda: started)
lose("b"), lose("c"), lose("d")
forks.append(1)
until(lambda: len(finished) == 3)
"""
    assert run(program) == ["True", "delayed False status 0", "b", "c", "d"]


@pytest.mark.slow
@green
@pytest.mark.parametrize("order", ["patch(); client = connect()", "import quorlock; patch(); client = connect()", "client = connect(); patch()"])
def test_a_patched_program_can_fork_while_a_greenlet_runs_the_handler(package: str, order: str) -> None:
    """The handler cannot go on while its thread forks, so a wait would be in vain. Like any greenlet, it goes on in both processes."""
    program = f"""
{GREEN[package]}
{order}
class Handler(logging.Handler):
    def handle(self, record):
        started.append(record)
        until(lambda: forks, sleep)
        finished.append(record.getMessage().encode())
logging.basicConfig(handlers=[Handler()])
lose()
until(lambda: started, sleep)
start = time.monotonic()
child = spawn_child(lambda: log_a_loss(sleep))
is_delayed = time.monotonic() - start >= 1
os.waitpid(child, 0)
print(is_delayed, log_a_loss(sleep))
"""
    assert run(program) == ["logged", "False logged"]


@pytest.mark.slow
@green
def test_a_fork_waits_for_a_handler_that_began_before_the_patch(package: str) -> None:
    """Until the first call after the patch, handlers run on the native thread. eventlet replaces all existing `RLock`s meanwhile."""
    program = f"""
{GREEN[package]}
class Handler(logging.Handler):
    def handle(self, record):
        started.append(record)
        overlap_a_fork()
        finished.append(record.getMessage().encode())
logging.basicConfig(handlers=[Handler()])
client = connect()
lose("a"), lose("b")
until(lambda: started)
patch()
in_child(lambda: (log_a_line(), log_a_loss(sleep)))
print(log_a_loss(sleep))
"""
    assert run(program) == ["('0 unfinished', 'logged')", "logged"]


@pytest.mark.slow
def test_forks_and_handlers_work_after_a_sub_interpreter_has_ended_in_a_handler() -> None:
    """CPython cannot fork while a sub-interpreter exists."""
    program = """
from _testcapi import run_in_subinterp
assert run_in_subinterp('''
import logging, time, quorlock
started = []
class Handler(logging.Handler):
    def handle(self, record):
        started.append(record)
        if len(started) == 1:
            time.sleep(0.05)
logging.basicConfig(handlers=[Handler()], level=logging.DEBUG)
client = quorlock.Client("memory://other")
client.acquire("a").release()
while not started:
    time.sleep(0.002)
''') == 0
log_to(overlap_a_fork)
client = connect()
lose()
until(lambda: started)
start = time.monotonic()
child = spawn_child(lambda: (log_a_line(), log_a_loss()))
is_delayed = time.monotonic() - start >= 1
os.waitpid(child, 0)
print(is_delayed, log_a_loss())
"""
    assert run(program) == ["('0 unfinished', 'logged')", "False logged"]


# uWSGI forks like this by default. The pause lets quorlock's thread get to its wait, because it must not be asking for the GIL.
WITHOUT_HOOKS = "lambda: block(0.2) or ctypes.PyDLL(None).fork()"


@pytest.mark.slow
@pytest.mark.parametrize("fork", ["os.fork", WITHOUT_HOOKS], ids=["hooks", "no hooks"])
@pytest.mark.parametrize("call", ["rate_limit('a', 1, 1).take()", "atomic().fenced_set('a', 1, 1)", "ping(0.1)", "acquire('a', wait=0)"])
def test_a_child_logs_an_outage_whatever_its_first_call_is(bed: Bed, url: str, fork: str, call: str) -> None:
    refusing = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "refuse")
    program = f"""
import contextlib, quorlock
log_to(lambda: None)
client = quorlock.Client(sys.argv[1])
def work():
    with contextlib.suppress(quorlock.UnavailableError):
        client.{call}
    until(lambda: finished)
    return finished[0]
in_child(work, {fork})
"""
    assert "WARNING:quorlock" in run(program, refusing)[0]


@pytest.mark.slow
def test_an_inherited_event_loop_works_without_fork_hooks() -> None:
    program = f"""
import asyncio, quorlock, selectors
# An epoll set would be shared with the parent.
client, loop = quorlock.AsyncClient(sys.argv[1]), asyncio.SelectorEventLoop(selectors.PollSelector())
def work():
    return bool(loop.run_until_complete(client.rate_limit("a", 5, 1).take()))
work()
in_child(work, {WITHOUT_HOOKS})
print(work())
loop.close()
"""
    assert run(program) == ["True", "True"]


@pytest.mark.slow
def test_an_inherited_gevent_hub_works_without_fork_hooks() -> None:
    program = f"""
{GREEN["gevent"]}
patch()
log_to(lambda: None)
client = connect()
log_a_loss(sleep)
in_child(lambda: gevent.reinit() or log_a_loss(sleep), {WITHOUT_HOOKS})
print(log_a_loss(sleep))
"""
    assert run(program) == ["logged", "logged"]
