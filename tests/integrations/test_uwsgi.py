"""quorlock in real uWSGI, which by default forks its workers without running Python's fork hooks."""

import re
import sysconfig
import urllib.request

import pytest
from bed import ROOT
from databases import HOST, free_port
from manual import pages
from programs import eventually

pytestmark = pytest.mark.slow

HOME = ROOT / "target/uwsgi"
WORKERS = 3
ADVISED = ["lazy-apps", "py-call-uwsgi-fork-hooks"]

APPLICATION = """
import contextlib, glob, logging, os, time
import quorlock
from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
from quorlock import telemetry

class Spans(SpanProcessor):
    def on_end(self, span):
        if span.name == "quorlock.hold":
            ends.append(span.attributes["quorlock.end"])

ends, tracing = [], TracerProvider()
tracing.add_span_processor(Spans())
logging.basicConfig(format="%(process)d %(message)s")
telemetry.instrument(tracer_provider=tracing)
client = quorlock.Client(os.environ["QUORLOCK_URL"], server_timeout=10, wait=30)

def until(condition):
    end = time.monotonic() + 30
    while not condition() and time.monotonic() < end:
        time.sleep(0.01)

def application(environ, start_response):
    # Each worker gets one request.
    open(name := f"worker-{os.getpid()}", "w").close()
    until(lambda: len(glob.glob("worker-*")) == int(os.environ["WORKERS"]))
    ends.clear()
    for _ in range(20):
        client.acquire(name).release()
    with contextlib.suppress(quorlock.LockLostError), client.lock(name):
        client.break_lock(name)
    until(lambda: not quorlock._observer.current.open)
    start_response("200 OK", [])
    return [f"{os.getpid()} {ends.count('released')} {ends.count('taken')} {len(quorlock._observer.current.open)}".encode()]
"""

# quorlock's thread is still delivering this lock's events, and needs the GIL for that, when the import ends.
LOCK_DURING_IMPORT = """
def slow(record, importer=os.getpid()):
    end = time.monotonic() + 0.1
    while os.getpid() == importer and record.quorlock.get("name") == "migrations" and time.monotonic() < end:
        pass
    return record.levelno >= logging.WARNING
logging.getLogger().setLevel(logging.DEBUG)
logging.getLogger("quorlock").addFilter(slow)
for _ in range(10):
    client.acquire("migrations").release()
"""

# The thread that `Client` has started must get to its wait before the master forks.
IDLE_AFTER_IMPORT = "time.sleep(0.2)"


@pytest.mark.parametrize("option", [None, *ADVISED])
def test_each_worker_logs_its_loss_and_forgets_its_ended_spans(start, pool, tmp_path, option):
    (tmp_path / "app.py").write_text(APPLICATION + (LOCK_DURING_IMPORT if option else IDLE_AFTER_IMPORT))
    address = f"{HOST}:{free_port()}"
    options = ["--master", "--enable-threads", "--need-app", "--processes", WORKERS, *([f"--{option}"] if option else [])]
    # uWSGI has a Python of its own, with its own build of quorlock. OpenTelemetry is pure Python.
    packages = {"PYTHONHOME": str(HOME), "PYTHONPATH": f"{HOME / 'quorlock'}:{sysconfig.get_path('purelib')}", "PYTHONDONTWRITEBYTECODE": "1"}
    server = start(HOME / "bin/uwsgi", *options, "--http-socket", address, "--module", "app", WORKERS=str(WORKERS), **packages)
    server.expect(f"spawned uWSGI worker {WORKERS}")

    def request(_):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}", timeout=120) as response:
            return response.read().decode().split()

    answers = {pid: counts for pid, *counts in pool.map(request, range(WORKERS))}
    assert list(answers.values()) == [["20", "1", "0"]] * WORKERS, server
    eventually(lambda: all(f"{pid} lease lost name=worker-{pid}" in server.err for pid in answers), server.__repr__)
    assert "Traceback" not in server.err


def test_the_manual_advises_the_tested_options():
    section = pages.page_with("## uWSGI").split("## uWSGI")[1].split("\n## ")[0]
    assert set(re.findall(r"`([a-z]+(?:-[a-z]+)+)`", section)) == {"enable-threads", *ADVISED}
