"""Host programs that monkey-patch, fork or close descriptors: gevent, eventlet, gunicorn, Celery, daemons and sub-interpreters."""

import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from pathlib import Path

import pytest
from bed import Bed, finish, line, python, until

import quorlock

pytestmark = pytest.mark.slow

Keys = Callable[[], list[str]]

GREEN = {
    "gevent": """
import gevent
from gevent import Timeout, spawn, sleep
def kill(greenlet): greenlet.kill()
def wait(greenlet): return greenlet.get()
def patch(**parts):
    from gevent import monkey
    monkey.patch_all(**parts)
""",
    "eventlet": """
import warnings
warnings.simplefilter("ignore")
import eventlet
from eventlet import Timeout, spawn, sleep
def kill(greenlet): greenlet.kill()
def wait(greenlet): return greenlet.wait()
def patch(**parts): eventlet.monkey_patch(**parts)
""",
}
green = pytest.mark.parametrize("package", GREEN)


def run(package: str, url: str, code: str) -> str:
    """Run the program and return its output. It must exit with 0 and print no errors."""
    process = python(GREEN[package] + "import sys\n" + code, url)
    output, errors = finish(process)
    assert (errors, process.returncode) == ("", 0), errors
    return output.strip()


@green
@pytest.mark.parametrize("order", ["patch(); import quorlock", "import quorlock; patch()", "import quorlock"])
def test_greenlets_keep_running_while_one_waits(url: str, package: str, order: str) -> None:
    program = f"""
{order}
client = quorlock.Client(sys.argv[1])
steps = []
def holder():
    with client.lock("a"):
        steps.append("held")
        for _ in range(20):
            sleep(0.01)
        steps.append("done")
def waiter():
    while not steps:
        sleep(0.01)
    with client.lock("a", wait=20):
        steps.append("next")
for greenlet in [spawn(holder), spawn(waiter), spawn(waiter)]:
    wait(greenlet)
client.close()
print(*steps)
"""
    assert run(package, url, program) == "held done next next"


@green
def test_a_client_created_before_monkey_patching_works(url: str, package: str) -> None:
    """A module with Celery tasks creates its client in this order."""
    program = """
import quorlock
client = quorlock.Client(sys.argv[1])
with client.lock("a"):
    pass
patch()
def task(number):
    with client.lock("a", wait=20) as lease:
        sleep(0.01)
        return lease.fence
fences = [wait(greenlet) for greenlet in [spawn(task, number) for number in range(20)]]
print(len(set(fences)))
"""
    assert run(package, url, program) == "20"


COUNT_TURNS = """
import logging, quorlock
logging.getLogger("quorlock").addHandler(logging.NullHandler())
turns = 0
def turn():
    global turns
    while True:
        turns += 1
        sleep(0.001)
def during(call):
    before = turns
    result = call()
    assert turns > before, call
    return result
"""


@green
def test_every_blocking_method_lets_other_greenlets_run(bed: Bed, url: str, package: str) -> None:
    # Each reply takes 200 ms, so that the other greenlet gets a turn even on a loaded machine.
    far = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "delay=100")
    program = f"""
{COUNT_TURNS}
client = quorlock.Client(sys.argv[1], server_timeout=5)
spawn(turn)
sleep(0)
lease = during(lambda: client.acquire("a"))
during(lease.confirm)
during(lease.extend)
during(lambda: lease.wait_lost(0.05))
during(lease.release)
during(lambda: client.ping(5))
during(lambda: client.inspect("a"))
during(lambda: client.break_lock("a"))
during(lambda: client.try_acquire("b")).release()
during(lambda: client.lock_all(["c", "d"]).acquire()).release()
during(lambda: client.semaphore("e", 2).acquire()).release()
during(lambda: client.rw_lock("f").write().acquire()).release()
during(lambda: client.election("g").run(lambda lease: None))
during(lambda: client.run_once("h", keep=0).run(lambda lease: None))
during(lambda: client.rate_limit("i", 5, 1).acquire())
during(lambda: client.atomic().fenced_set("j", b"", 1))
during(client.close)
print("done")
"""
    assert run(package, far, program) == "done"


@green
@pytest.mark.parametrize("end", ["kill", "timeout", "signal"])
def test_an_interrupted_greenlet_leaves_the_queue(
    url: str, client: quorlock.Client, keys: Keys, package: str, end: str
) -> None:
    lease = client.acquire("a")
    ends = {
        "kill": "greenlet = spawn(client.acquire, 'a'); sleep(0.1); kill(greenlet); print('ended', flush=True)",
        "timeout": """
try:
    with Timeout(0.1):
        client.acquire("a")
except Timeout:
    print("ended", flush=True)
""",
        "signal": """
print("waiting", flush=True)
try:
    client.acquire("a")
except KeyboardInterrupt:
    print("ended", flush=True)
""",
    }
    process = python(
        f"""{GREEN[package]}
import sys, quorlock
patch()
client = quorlock.Client(sys.argv[1])
sleep(0)
{ends[end]}
sleep(0.3)
with client.lock("b"):
    print("still works", flush=True)
""",
        url,
    )
    if end == "signal":
        assert line(process) == "waiting"
        until(lambda: client.inspect("a").waiters, 30)
        process.send_signal(signal.SIGINT)
    assert line(process) == "ended"
    assert lease.release()
    until(lambda: keys() == [] or keys() == ["lock:{b}"])
    output, errors = finish(process)
    # gevent logs each KeyboardInterrupt.
    assert output == "still works\n" and (errors == "" or end == "signal" and "Traceback" not in errors)
    assert keys() == []


@green
def test_a_greenlet_killed_during_the_grant_leaves_no_lock(url: str, keys: Keys, package: str) -> None:
    program = """
import random
patch()
import quorlock
client = quorlock.Client(sys.argv[1])
def pair():
    with client.lock("a"):
        pass
pair()
for _ in range(60):
    greenlet = spawn(pair)
    sleep(random.uniform(0, 0.002))
    kill(greenlet)
    client.acquire("a", wait=20).release()
print("done")
"""
    assert run(package, url, program) == "done"
    until(lambda: keys() == [])


@green
def test_greenlets_share_one_lock_object(url: str, package: str) -> None:
    """Each greenlet must keep the lease that it entered with."""
    program = """
import quorlock
client = quorlock.Client(sys.argv[1])
permit = client.semaphore("a", 2)
def enter(seconds):
    with permit as lease:
        sleep(seconds)
        lease.ensure_held()
for greenlet in [spawn(enter, 0.2), spawn(enter, 0.1)]:
    wait(greenlet)
print("done")
"""
    assert run(package, url, program) == "done"


@green
@pytest.mark.parametrize("early", [True, False], ids=["patched first", "client first"])
def test_events_are_logged_from_a_patched_program(url: str, package: str, early: bool) -> None:
    """Events and the program's own log records contend for the handler's lock, and neither may block forever."""
    program = f"early = {early}" + """
from time import sleep as write
if early: patch()
import logging, quorlock
client = quorlock.Client(sys.argv[1])
if not early: patch()
class Handler(logging.Handler):
    def emit(self, record):
        write(0.001)
        records.append(record.getMessage())
records = []
logging.getLogger("quorlock").addHandler(Handler())
leases = [client.acquire(f"a{n}", ttl=0.1, wait=10, renew=False) for n in range(50)]
def busy():
    while True:
        logging.getLogger("quorlock").warning("mine")
        sleep(0)
spawn(busy)
for _ in range(1000):
    if sum("lease lost" in text for text in records) == 50:
        break
    sleep(0.01)
print(sum("lease lost" in text for text in records))
before = len(records)
while len(records) == before:
    sleep(0.01)
"""
    assert run(package, url, program) == "50"


@green
def test_a_forked_child_of_a_patched_program_logs_its_events(url: str, package: str) -> None:
    program = """
patch()
import logging, os, quorlock
class Handler(logging.Handler):
    def emit(self, record): records.append(record.getMessage())
records = []
logging.getLogger("quorlock").addHandler(Handler())
client = quorlock.Client(sys.argv[1])
if (child := os.fork()) == 0:
    lease = client.acquire("a", ttl=0.2, wait=10, renew=False)
    while not any("lease lost" in text for text in records):
        sleep(0.01)
    os._exit(7)
print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""
    assert run(package, url, program) == "7"


@green
def test_the_last_events_of_a_patched_program_are_logged(url: str, package: str) -> None:
    program = """
patch()
import logging, quorlock
logging.basicConfig(stream=sys.stdout)
with quorlock.Client(sys.argv[1], server_timeout=1) as client:
    lease = client.acquire("a")
    client.break_lock("a")
    try:
        lease.confirm()
    except quorlock.LockLostError:
        pass
"""
    assert "lease lost name=a" in run(package, url, program)


@green
def test_parent_and_child_of_a_patched_program_can_lock(url: str, package: str) -> None:
    program = """
patch()
import os, quorlock
client = quorlock.Client(sys.argv[1])
def pairs():
    for _ in range(20):
        with client.lock("a", wait=20):
            sleep(0)
pairs()
other = spawn(pairs)
sleep(0)
child = os.fork()
if child == 0:
    if "eventlet" in sys.modules:
        from eventlet import hubs
        hubs.use_hub()
    pairs()
    os._exit(7)
pairs()
wait(other)
while not (ended := os.waitpid(child, os.WNOHANG))[0]:
    sleep(0.01)
print(os.waitstatus_to_exitcode(ended[1]))
"""
    assert run(package, url, program) == "7"


def serve(command: list[str], url: str, folder: Path) -> "tuple[subprocess.Popen[bytes], Path]":
    """Start a long-running program. Return it and its log file."""
    log = folder / "log"
    with log.open("w") as output:
        environment = {**os.environ, "REDIS_URL": url}
        return subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output), log


APP = """
import os, time, quorlock
client = quorlock.Client(os.environ["REDIS_URL"])
with client.lock("start", wait=20):
    pass
def app(environ, start_response):
    with client.lock("page", wait=20) as lease:
        time.sleep(0.02)
        body = str(lease.fence).encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
"""


@pytest.mark.parametrize("preload", [[], ["--preload"]])
@pytest.mark.parametrize("worker", ["gevent", "gthread"])
def test_gunicorn_workers_can_lock(url: str, tmp_path: Path, worker: str, preload: list[str]) -> None:
    (tmp_path / "page.py").write_text(APP)
    (tmp_path / "gunicorn.conf.py").write_text("def post_worker_init(worker): worker.log.info('worker is ready')")
    command = [sys.executable, "-m", "gunicorn", "-k", worker, "-w", "2", "-b", "127.0.0.1:0", *preload, "page:app"]
    server, log = serve(command, url, tmp_path)
    try:
        # A worker misses a SIGTERM that arrives before it has installed its handlers.
        until(lambda: log.read_text().count("worker is ready") == 2, 60)
        address = log.read_text().split("Listening at: ")[1].split()[0]

        from concurrent.futures import ThreadPoolExecutor

        def fetch(_: int) -> int:
            with urllib.request.urlopen(address, timeout=30) as page:
                return int(page.read())

        with ThreadPoolExecutor(8) as pool:
            fences = list(pool.map(fetch, range(40)))
        assert len(set(fences)) == 40
    finally:
        server.terminate()
        assert server.wait(30) == 0, log.read_text()


API = """
import asyncio, contextlib, os, quorlock
from fastapi import FastAPI
@contextlib.asynccontextmanager
async def lifespan(app):
    yield
    await client.close(drain=5)
client, app = quorlock.AsyncClient(os.environ["REDIS_URL"]), FastAPI(lifespan=lifespan)
@app.get("/")
async def report():
    async with client.lock("report"): await asyncio.sleep(60)
"""


def test_stopping_uvicorn_releases_the_lock_of_a_request(url: str, keys: Keys, tmp_path: Path) -> None:
    (tmp_path / "api.py").write_text(API)
    command = [sys.executable, "-m", "uvicorn", "api:app", "--port", "0", "--timeout-graceful-shutdown", "1"]
    server, log = serve(command, url, tmp_path)
    try:
        until(lambda: "running on" in log.read_text(), 30)
        address = re.search(r"http://([\d.]+):(\d+)", log.read_text())
        assert address
        with socket.create_connection((address[1], int(address[2]))) as request:
            request.sendall(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n")
            until(lambda: keys() == ["lock:{report}"], 30)
            server.terminate()
            server.wait(30)
        assert keys() == []
    finally:
        server.kill()
        server.wait()


def test_celery_tasks_in_greenlets_can_lock(url: str, tmp_path: Path) -> None:
    """The tasks share a client that their module has created."""
    (tmp_path / "tasks.py").write_text("""
import os, time, celery, quorlock
app = celery.Celery("tasks", broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
client = quorlock.Client(os.environ["REDIS_URL"])
@app.task
def fence():
    with client.lock("a", wait=20) as lease:
        time.sleep(0.01)
        return lease.fence
""")
    arguments = ["-A", "tasks", "worker", "--pool", "gevent", "--concurrency", "20", "--without-gossip", "--without-mingle"]
    worker, log = serve([sys.executable, "-m", "celery", *arguments], url, tmp_path)
    environment = {**os.environ, "REDIS_URL": url}
    try:
        ask = "import tasks; results = [tasks.fence.delay() for _ in range(20)]; print(len({r.get(60) for r in results}))"
        asked = subprocess.run([sys.executable, "-c", ask], cwd=tmp_path, env=environment, capture_output=True, text=True)
        assert (asked.stdout, asked.returncode) == ("20\n", 0), asked.stderr + log.read_text()
    finally:
        worker.terminate()
        assert worker.wait(60) == 0


DAEMON = """
import logging, os, socket, sys, time, quorlock
logging.getLogger("quorlock").addHandler(logging.NullHandler())
client = quorlock.Client(sys.argv[1], wait=10)
lost = client.acquire("held")
with client.lock("configuration"):
    pass
def work():
    # The daemon's sockets reuse the closed descriptors. Each has a byte that quorlock must not read.
    pairs = [socket.socketpair() for _ in range(50)]
    for a, b in pairs:
        a.send(b"x")
    with client.lock("work", ttl=0.9) as lease:
        time.sleep(1)
        lease.confirm()
    for a, b in pairs:
        assert b.recv(9) == b"x"
        b.close()
        assert a.recv(9) == b""
        a.close()
"""


@pytest.mark.parametrize(
    ("way", "threads"), [("forks", "1"), ("forks", "3 "), ("DaemonContext", "1"), ("DaemonContext", "3"), ("stays", "1")]
)
def test_a_client_works_after_the_program_closes_all_descriptors(
    url: str, way: str, threads: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORLOCK_WORKER_THREADS", threads)
    ways = {
        "forks": """
child = os.fork()
if child:
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    lost.confirm()
else:
    os.closerange(3, 1024)
    work()
    try:
        lost.ensure_held()
    except quorlock.ClosedError:
        print("worked", flush=True)
    os._exit(0)
""",
        "stays": """
os.closerange(3, 1024)
work()
assert not lost.held and lost.lost_reason == "closed", lost
try:
    lost.release()
except quorlock.LockLostError as error:
    assert "closed all descriptors" in str(error), error
    print("worked")
""",
        "DaemonContext": """
import daemon
with daemon.DaemonContext(stdout=sys.stdout, stderr=sys.stderr, detach_process=True):
    work()
    print("worked", flush=True)
""",
    }
    process = python(DAEMON + ways[way], url)
    assert finish(process) == ("worked\n", "")


def test_locks_work_after_a_sub_interpreter_has_ended(url: str) -> None:
    """`mod_wsgi` reloads an application in this way."""
    program = """
import sys
from _testcapi import run_in_subinterp
def application(end):
    assert run_in_subinterp(f'''
import quorlock
client = quorlock.Client({sys.argv[1]!r})
with client.lock("a", wait=5) as lease:
    try:
        client.acquire("a", wait=0)
    except quorlock.LockBusyError:
        pass
held = client.acquire("b", wait=5)
{end}
''') == 0
application("held.release(); client.close()")
application("")
if sys.version_info >= (3, 13):
    import _interpreters as interpreters
    other = interpreters.create("legacy")
else:
    import _xxsubinterpreters as interpreters
    other = interpreters.create(isolated=False)
failure = interpreters.run_string(other, f"import quorlock\\nclient = quorlock.Client({sys.argv[1]!r})\\nclient.ping(1)\\nclient.close()")
assert failure is None, failure
interpreters.destroy(other)
print("done")
"""
    process = python(program, url)
    assert finish(process) == ("done\n", "")
