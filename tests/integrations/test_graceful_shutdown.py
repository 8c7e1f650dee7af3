"""Sends SIGTERM to each deploy recipe of the manual while it works under a lock and the next holder is waiting.

The code comes from the pages. Only the work, the addresses and, for long work, the drain time are replaced. The work (deploy/)
and the next holder append to one file, so the order of its lines shows any overlap without comparing clocks.
"""

import itertools
import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import celery
import pytest
import quorlock
from bed import ROOT
from databases import free_port
from programs import eventually

from manual.pages import commands, fetch, start_django_project, write_page

pytestmark = pytest.mark.slow

TTL = 30
"""The default, which every recipe uses. At least two thirds of it remain when renewal stops."""

PROMPTLY = 12
"""Seconds. Enough for a loaded machine, and well below both the pages' drain of 20 s and what remains of the TTL."""

STEPS = 50
"""How many steps the work must take after an event. That gives a lock that is freed too early the time to change hands."""

SHUTDOWN_BEGAN = {
    "gunicorn": "Handling signal: term",
    "uvicorn_def": "Waiting for connections to close",
    "uvicorn_async_def": "Waiting for connections to close",
    "celery": "Warm shutdown",
}
"""What the servers with worker processes log. In the other recipes, the process that works receives the signal itself."""


class Deploy:
    """One instance of a recipe, and the holder that follows it. RECIPES names the methods that start one."""

    def __init__(self, start, folder, bed, url, client, pool):
        self.start, self.folder, self.bed, self.url, self.client, self.pool = start, folder, bed, url, client, pool
        self.port = free_port()
        self.short_drain = False
        self.program = self.lock = self.response = self.next_holder = None
        shutil.copytree(Path(__file__).with_name("deploy"), folder, dirs_exist_ok=True)
        (folder / "events").touch()

    def page(self, name, work, drain):
        return write_page(name, self.folder, self.port, [*work, *(drain if self.short_drain else [])])

    def serve(self, page, path):
        self.program, self.lock = self.start(*commands(page)[0]), "orders/42"
        eventually(lambda: socket.create_connection(("127.0.0.1", self.port)), self.__repr__).close()
        self.response = self.pool.submit(fetch, self.port, path, b"")

    def gunicorn(self):
        start_django_project(self.start, self.folder)
        work = [
            ("from .locks import locks", "from .locks import locks\nfrom work import work"),
            ("    return JsonResponse", "    work(locks, quorlock.current_lease())\n    return JsonResponse"),
        ]
        self.serve(self.page("frameworks/django", work, [("--graceful-timeout 20", "--graceful-timeout 1")]), "/orders/42/pay")
        # A worker that is still starting can miss the signal, and gunicorn would then wait for it.
        self.program.expect("(Booting worker.*){2}")

    def uvicorn(self, path):
        work = [
            ("import quorlock\n", "import quorlock\nfrom work import async_work, work\n"),
            ("await asyncio.sleep(0.01)", "await async_work(locks, quorlock.current_lease())"),
            ("quorlock.current_lease().ensure_held()", "work(blocking_locks, quorlock.current_lease())"),
        ]
        self.serve(self.page("frameworks/fastapi", work, [("-shutdown 20", "-shutdown 1"), ("drain=5", "drain=2")]), path)

    def uvicorn_def(self):
        self.uvicorn("/orders/42/refund")

    def uvicorn_async_def(self):
        self.uvicorn("/orders/42/pay")

    def express(self):
        work = [
            ("import express", "import { work } from './work.mjs'\nimport express"),
            ("return { fence: lease.fence }", "return work(locks, lease)"),
        ]
        self.serve(self.page("frameworks/express", work, [("20_000", "1_000")]), "/orders/42/pay")

    def celery(self):
        work = [("import quorlock\n", "import quorlock\nfrom work import work\n"), ('print("synced")', "work(locks, quorlock.current_lease())")]
        worker, _beat = commands(self.page("frameworks/celery", work, []))
        broker = self.bed.server()
        self.program, self.lock = self.start(*worker, "--concurrency=2", BROKER_URL=broker), "sync"
        with celery.Celery(broker=broker) as app:
            app.send_task("tasks.sync")

    def python_main_thread(self, *changes):
        work = [
            ("redis://localhost", self.url),
            ("import quorlock\n", "import quorlock\nfrom work import work\n"),
            ("print(lease.fence)", "work(client, lease)"),
            ("os.kill(os.getpid(), signal.SIGTERM)", ""),
        ]
        self.page("deployment", [*work, *changes], [("drain=20", "drain=1")])
        self.program, self.lock = self.start("python", "worker.py"), "report"

    def python_other_thread(self):
        self.python_main_thread(("\nrun_jobs()", "\nimport threading\nthread = threading.Thread(target=run_jobs)\nthread.start()\nthread.join()"))

    def node_script(self):
        work = [
            ("redis://localhost", self.url),
            ("import { Client }", "import { work } from './work.mjs'\nimport { Client }"),
            ("console.log(lease.fence)", "await work(client, lease)"),
            ("process.kill(process.pid, 'SIGTERM')", ""),
        ]
        self.page("deployment", work, [("20_000", "1_000")])
        self.program, self.lock = self.start("node", "worker.mjs"), "report"

    def c_daemon(self):
        work = [
            ("redis://localhost", self.url),
            ("#include <unistd.h>", '#include <unistd.h>\n#include "work.h"'),
            ('puts("report");', "work(client, lease);"),
            ("kill(getpid(), SIGTERM);", ""),
        ]
        self.page("c", work, [("(client, 20000)", "(client, 1000)")])
        # Other parts of `make test-all` replace the library meanwhile, so it can be missing for a moment.
        library = self.folder / "libquorlock.so.0"
        eventually(lambda: shutil.copy(ROOT / "target/ci/libquorlock.so", library), lambda: "run `make clib PROFILE=ci`")
        self.start("cc", "-std=c23", "-Wall", "-Wextra", "-Werror", "-pthread", f"-I{ROOT}/include", "daemon.c", library, "-o", "daemon").exits()
        self.program, self.lock = self.start("./daemon", LD_LIBRARY_PATH=str(self.folder)), "report"

    def begin(self, recipe, short_drain=False):
        """Starts the recipe, and sends SIGTERM once it is working and the next holder is queued."""
        self.short_drain = short_drain
        getattr(self, recipe)()
        self.wait_for("held")
        self.next_holder = self.pool.submit(self.hold_next)
        eventually(lambda: self.client.inspect(self.lock).waiters, self.__repr__)
        self.program.process.terminate()
        if recipe in SHUTDOWN_BEGAN:
            self.program.expect(SHUTDOWN_BEGAN[recipe])

    def hold_next(self):
        lease = self.client.acquire(self.lock, wait=None)
        self.log("next")
        return lease

    def log(self, event):
        with open(self.folder / "events", "a") as events:
            events.write(event + "\n")

    def events(self):
        return (self.folder / "events").read_text().split()

    def phases(self):
        """Returns the events without consecutive repeats."""
        return [event for event, _ in itertools.groupby(self.events())]

    def wait_for(self, event):
        eventually(lambda: event in self.events(), self.__repr__)

    def wait_for_more_steps(self):
        count = len(self.events()) + STEPS
        eventually(lambda: len(self.events()) >= count, self.__repr__)

    def finish_work(self):
        (self.folder / "finish").touch()

    def wait_for_exit(self):
        """Waits for the program and all its workers, so that no step can follow."""
        eventually(lambda: self.program.process.poll() is not None and not any(r.is_alive() for r in self.program.readers), self.__repr__)

    def assert_prompt_handoff_and_exit(self):
        began = time.monotonic()
        self.wait_for("next")
        assert time.monotonic() - began < PROMPTLY, f"the handoff was late: {self}"
        self.wait_for_exit()
        assert time.monotonic() - began < PROMPTLY, f"the exit was late: {self}"

    def assert_phases(self, *expected):
        """Also checks that nothing the old instance sent has taken the lock from the next holder."""
        assert self.phases() == list(expected), self
        assert self.next_holder.result().release()

    def __repr__(self):
        return " ".join(f"{event}*{len(list(repeats))}" for event, repeats in itertools.groupby(self.events())) + f"\n{self.program}"


RECIPES = [
    "gunicorn",
    "uvicorn_def",
    "uvicorn_async_def",
    "celery",
    "python_main_thread",
    "python_other_thread",
    "node_script",
    "express",
    "c_daemon",
]


@pytest.fixture
def deploy(start, tmp_path, bed, url, monkeypatch):
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))  # for gunicorn's control socket
    # Closing the client ends the next holder's wait, and killing the program ends the request. The pool waits for both.
    with ThreadPoolExecutor() as pool, quorlock.Client(url) as client:
        deploy = Deploy(start, tmp_path, bed, url, client, pool)
        yield deploy
        if deploy.program:
            deploy.program.kill()


@pytest.mark.parametrize("recipe", RECIPES)
def test_short_work_finishes_under_its_lock(recipe, deploy):
    deploy.begin(recipe)
    deploy.wait_for_more_steps()
    deploy.finish_work()
    deploy.assert_prompt_handoff_and_exit()
    deploy.assert_phases("begin", "held", "nested", "end", "next")
    assert deploy.program.process.returncode == 0, deploy
    if deploy.response:
        assert "fence" in str(deploy.response.result()), deploy
    assert deploy.client.try_acquire("audit")


@pytest.mark.parametrize("recipe", ["python_main_thread", "python_other_thread", "node_script", "express", "c_daemon"])
def test_long_work_loses_its_lease_but_keeps_the_lock_until_it_ends(recipe, deploy):
    deploy.begin(recipe, short_drain=True)
    deploy.wait_for("lost")
    deploy.wait_for_more_steps()
    deploy.finish_work()
    deploy.assert_prompt_handoff_and_exit()
    deploy.assert_phases("begin", "held", "lost", "end", "next")


def test_long_work_that_is_cancelled_releases_its_lock(deploy):
    deploy.begin("uvicorn_async_def", short_drain=True)
    deploy.assert_prompt_handoff_and_exit()
    deploy.assert_phases("begin", "held", "next")


@pytest.mark.parametrize("recipe", ["gunicorn", "uvicorn_def", "celery"])
def test_long_work_that_is_killed_leaves_its_lock_to_expire(recipe, deploy):
    deploy.begin(recipe, short_drain=True)
    if recipe == "celery":
        # Celery has no timeout of its own. Kubernetes or systemd kills all its processes after the grace period.
        deploy.wait_for_more_steps()
        deploy.program.kill()
    deploy.wait_for_exit()
    exited = time.monotonic()
    deploy.log("exit")
    deploy.wait_for("next")
    assert time.monotonic() - exited < TTL + PROMPTLY, deploy
    # Only uvicorn's recipe calls `close`, and the process may end before the work takes another step.
    lost = ["lost"] if recipe == "uvicorn_def" and "lost" in deploy.events() else []
    deploy.assert_phases("begin", "held", *lost, "exit", "next")


def test_express_rejects_a_waiting_request_while_the_holder_works(deploy):
    deploy.express()
    deploy.wait_for("held")
    waiting = deploy.pool.submit(fetch, deploy.port, "/orders/42/pay", b"")
    eventually(lambda: deploy.client.inspect(deploy.lock).waiters, deploy.__repr__)
    deploy.program.process.terminate()
    deploy.wait_for_more_steps()
    deploy.finish_work()
    assert waiting.result() == 503, deploy
    assert "fence" in str(deploy.response.result()), deploy
