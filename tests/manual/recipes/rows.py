"""The recipes of the manual: where each is printed, how it starts, and which line stands for its work."""

import re
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from ..pages import ROOT, page_of
from .bank import deposit
from .builds import TTL, c, cronjob, crontab, java, printed, rust, script, spring, spring_starter, with_accounts
from .events import is_cancelled, is_killed, keeps_its_lock
from .hosts import BullMQ, Celery, Chat, Command, Election, Loop, Server, Supervised

OVERRUN_TTL = 10
"""At least two thirds of it remain when renewal stops. That is the time that the work has after the drain."""

CHECKS = [(r"\S+\.ensure_held\(\)", "pass"), (r"\S+\.ensureHeld\(\)", "{}"), (r" && quorlock_lease_held\(lease\)", "")]
"""How the work checks its lease in each language, and the code that does nothing instead."""


@dataclass(frozen=True)
class Drain:
    """What a page promises for work that is running at SIGTERM. The recipe's work must take observed steps."""

    outcome: Callable
    """What happens to work that outlasts the drain."""
    timeouts: Sequence[tuple[str, str]] = ()
    """Replacements that shorten the drain. There are none if the host waits without a timeout."""
    announcement: str = ""
    """What a server with worker processes logs when its shutdown has begun."""
    closes_before_kill: bool = False
    rejects_waiters: bool = False
    """Whether a request that waits for the lock gets a 503."""


@dataclass(frozen=True)
class Recipe:
    file: str
    """A file that the recipe's page prints. The build gets that whole page."""
    host: type[Loop]
    lock: str
    build: Callable
    work: tuple[str, str]
    """The page's placeholder for the work, and what replaces it."""
    changes: Sequence[tuple[str, str]] = ()
    """Other replacements, which shorten schedules and timeouts."""
    target: object = None
    """The path of a request, or the name and arguments of a task."""
    ready: tuple[str, int] = ("", 0)
    """What an instance prints when it has started, and how often."""
    scheduled: bool = False
    waits: bool = True
    """Whether a standby is in the lock's queue. Otherwise it polls."""
    retries: bool = False
    """Whether every call must succeed in the end, whatever happens."""
    sigint: bool = False
    """Whether SIGINT must stop it as SIGTERM does. PM2 sends that to Node.js programs."""
    bank: bool = False
    """Whether it takes deposits to an account in PostgreSQL. A caller then also disconnects during a slow statement."""
    phrase: str = ""
    """A part of the file, if another page prints one of the same name."""
    main: bool = False
    """Whether the file only starts the server, and the work is in another."""
    revision: str | None = None
    """The page as `COMMIT:PATH`, if it is not in the working tree."""
    folder: str | None = None
    """The folder that has the file, if the manual links to it instead of printing it."""
    drain: Drain | None = None
    ttl: int = TTL

    def page(self):
        if self.revision:
            return subprocess.check_output(["git", "show", self.revision], cwd=ROOT, text=True)
        if self.folder:
            return f"```\n// {self.file}\n{(ROOT / self.folder / self.file).read_text()}```\n"
        return page_of(self.file, self.phrase)

    def with_short_drain(self):
        """Returns the recipe for `overrun`. Its work goes on after a loss, because the check between the steps is removed."""
        placeholder, work = self.work
        for check, nothing in CHECKS:
            work = re.sub(check, nothing, work)
        return replace(self, work=(placeholder, work), changes=[*self.changes, *self.drain.timeouts], ttl=OVERRUN_TTL)


def python_steps(lease, client=None):
    """Repeats the page's own check, with a step of the work after each. With a client, the steps are observed."""
    step = f"observed_step({client}, {lease})" if client else f"step({lease}.fence)"
    return f"{lease}.ensure_held()", f"while work.{step}: {lease}.ensure_held()"


def node_steps(lease, client=None):
    step = f"observedStep({client}, {lease})" if client else f"step({lease}.fence)"
    return f" {lease}.ensureHeld()", f" while (await work.{step}) {lease}.ensureHeld()"


def fastapi(action, work, **more):
    return Recipe("api.py", Server, "orders/42", printed("uvicorn"), work, target=f"/orders/42/{action}", ready=("startup complete", 2), **more)


def uvicorn_drain(outcome, **more):
    return Drain(outcome, [("-shutdown 20", "-shutdown 1"), ("drain=5", "drain=2")], "Waiting for connections to close", **more)


def node_server(file, build, work, **more):
    return Recipe(file, Server, "orders/42", build, work, target="/orders/42/pay", sigint=True, **more)


def node_stream(file):
    work = ("for (const word of ['Hello', 'world'])", "for (const word = 'word'; await work.step(lease.fence); )")
    return Recipe(file, Chat, "chats/42", script("node", file), work, target="/chats/42", waits=False, sigint=True, main=True)


def node_scheduler(file, build):
    return Recipe(file, Loop, "report", build, node_steps("run.lease"), [NIGHTLY], ready=("started", 1), scheduled=True, sigint=True)


def celery(lock, work, change, **more):
    worker = printed("celery -A tasks worker", "--concurrency=2", "--without-mingle", "--without-gossip", "-l", "info")
    return Recipe("tasks.py", Celery, lock, worker, work, [("wait=45", "wait=5"), change], ready=(" ready.", 1), **more)


def bullmq(work, **more):
    return Recipe("worker.mjs", BullMQ, "accounts/42", printed("node"), work, phrase="bullmq", waits=False, retries=True, **more)


def cron(file, build):
    return Recipe(file, Command, "backup", build, ("./backup.sh", "./work.sh"), [ONE_TICK], scheduled=True)


def spring_service(host, lock, build, work, *changes, **more):
    """The page's services make one write. For long work, its text says which check to put between the steps."""
    return Recipe("Application.java", host, lock, build, work, changes, ready=("Started Web", 1), **more)


def worker(file, build, work, **more):
    return Recipe(file, Loop, "report", build, work, **more)


def python_worker(*changes):
    drain = Drain(keeps_its_lock, [("drain=20", "drain=1")])
    return worker("worker.py", script("python", "worker.py"), python_steps("lease", "client"), changes=changes, drain=drain)


def election(file, build, work, **more):
    return Recipe(file, Election, "scheduler", build, work, **more)


CURRENT = "quorlock.current_lease()"
WRITE_ORDER = "store.write(key, locks.obtain(key).fence())"
NIGHTLY = ("0 3 * * *", "* * * * * *")
ONE_TICK = ("0 3 * * *", "@yearly")  # Two commands rarely start within the same second.
EVERY_FIVE_MINUTES = ("*/5 * * * *", "* * * * * *")
ON_A_THREAD = "import threading\nthread = threading.Thread(target=run_jobs)\nthread.start()\nthread.join()"
NODE_DRAIN = Drain(keeps_its_lock, [("20_000", "1_000")])

RECIPES = {
    "fastapi_async": fastapi(
        "pay", ("await asyncio.sleep(0.01)", f"while await work.async_observed_step(locks, {CURRENT}): pass"), drain=uvicorn_drain(is_cancelled)
    ),
    "fastapi_def": fastapi("refund", python_steps(CURRENT, "blocking_locks"), drain=uvicorn_drain(is_killed, closes_before_kill=True)),
    "fastapi_stream": fastapi("export", ("for _ in range(3):", "while await work.async_step(lease.fence):")),
    "fastapi_sqlalchemy": Recipe(
        "api.py", Server, "accounts/1", with_accounts(printed("uvicorn bank")),
        ("account.balance += amount", "while await work.async_step(lease.fence): account.balance += amount"),
        [('os.environ["DATABASE_URL"]', '"sqlite+aiosqlite:///bank.db"')], target="/accounts/1/deposit?amount=1", ready=("startup complete", 1),
    ),
    "django_view": Recipe(
        "shop/urls.py", Server, "orders/42", printed("gunicorn"), python_steps(CURRENT, "locks"), target="/orders/42/pay",
        ready=("Booting worker", 2), drain=Drain(is_killed, [("--graceful-timeout 20", "--graceful-timeout 1")], "Handling signal: term"),
    ),
    "express": node_server("server.mjs", printed("node"), node_steps("lease", "locks"), drain=replace(NODE_DRAIN, rejects_waiters=True)),
    "nestjs": node_server("main.mts", printed("node main", after="tsc main"), node_steps("lease")),
    "fastify_stream": node_stream("fastify.mjs"),
    "hono_stream": node_stream("hono.mjs"),
    "axum": Recipe(
        "main.rs", Server, "accounts/1", rust("main.rs"),
        ("let balance = balance.checked_add", "while work::step(lease.fence()).await {} let balance = balance.checked_add"),
        target=deposit(1), bank=True,
    ),
    "spring_lock": spring_service(
        Server, "stock/42", spring("--spring.lifecycle.timeout-per-shutdown-phase=10s"),
        ("store.write(item, lock.fence());", "while (store.write(item, lock.fence())) lock.lease().ensureHeld();"),
        target="/reserve",
    ),
    "spring_with_lock": Recipe(
        "Imports.java", Server, "import", spring_starter,
        ('store.write("import", CurrentLease.get().fence());', 'while (store.write("import", CurrentLease.get().fence())) {}'),
        target="/import", ready=("Started Starter", 1),
    ),
    "spring_registry": spring_service(
        Server, "orders/42", spring(),
        (WRITE_ORDER, f"{{ while ({WRITE_ORDER}) locks.obtain(key).lease().ensureHeld(); }}"),
        target="/pay",
    ),
    "celery_run_once": celery("charge/42", python_steps(CURRENT), ("keep=24 * 3600", "keep=0.1"), target=("tasks.charge", [42]), retries=True),
    "celery_periodic": celery(
        "sync", python_steps("run.lease", "locks"), EVERY_FIVE_MINUTES, target=("tasks.sync", []), scheduled=True,
        drain=Drain(is_killed, announcement="Warm shutdown"),
    ),
    "celery_beat": Recipe(
        "tasks.py", Supervised, "beat", printed("quorlock run beat", "--schedule=beat-$PORT"),
        ('headers.setdefault("sent_at", time.time())', 'work.step(os.environ["QUORLOCK_FENCE"])'),
        [('crontab(minute="*/5")', "0.05")],
    ),
    "bullmq": bullmq(node_steps("lease"), sigint=True),
    "bullmq_signal": bullmq((" lease.ensureHeld()", " while (await work.step(lease.fence, lease.signal));")),
    "apscheduler": Recipe(
        "schedule.py", Loop, "report", printed("python"), python_steps("run.lease"),
        [('minute="*/5"', 'second="*"'), EVERY_FIVE_MINUTES], ready=("started", 1), scheduled=True,
    ),
    "node_cron": node_scheduler("schedule.mjs", printed("node")),
    "nestjs_cron": node_scheduler("schedule.mts", printed("node schedule", after="tsc schedule")),
    "spring_shedlock": spring_service(
        Loop, "report", spring("--spring.main.web-application-type=none", cron="* * * * * *"),
        ('store.write("report", locks.fence("report"));', 'while (store.write("report", locks.fence("report"))) locks.lease("report").ensureHeld();'),
        ('"10m"', f'"{TTL}s"'), ('"5m"', '"0s"'), waits=False,
    ),
    "django_command": Recipe(
        "shop/management/commands/send_invoices.py", Command, "send_invoices", printed("python manage.py send_invoices"),
        python_steps("quorlock.current_run().lease"), [ONE_TICK], scheduled=True,
    ),
    "crontab": cron("crontab", crontab),
    "kubernetes_cronjob": cron("cronjob.yaml", cronjob),
    "python_worker": python_worker(),
    "python_thread_worker": python_worker(("\nrun_jobs()", f"\n{ON_A_THREAD}")),
    "asyncio_worker": worker(
        "async_worker.py", script("python", "async_worker.py"), ("await asyncio.sleep(0.01)", "while await work.async_step(lease.fence): pass")
    ),
    "node_worker": worker(
        "worker.mjs", script("node", "worker.mjs"), node_steps("lease", "client"), phrase="withLock('report'", sigint=True, drain=NODE_DRAIN
    ),
    "c_worker": worker(
        "daemon.c", c("daemon.c"), ('puts("report");', "while (observed_step(client, lease) && quorlock_lease_held(lease)) {}"),
        drain=Drain(keeps_its_lock, [("(client, 20000)", "(client, 1000)")]), folder="examples/c-api",
    ),
    "java_worker": worker(
        "Worker.java", java("Worker", "Worker.java"), ("System.out.println(lease.fence());", "while (example.Work.step(lease.fence())) {}")
    ),
    "rust_worker": worker(
        "worker.rs", rust("worker.rs"), ('println!("fencing token {}", lease.fence())', "while work::step(lease.fence()).await {}")
    ),
    "python_election": election("leader.py", script("python", "leader.py"), ("time.sleep(0.1)", "work.step(term.fence)")),
    "asyncio_election": election(
        "async_leader.py", script("python", "async_leader.py"), ("asyncio.sleep(0.1)", "work.uncancellable_step(term.fence)")
    ),
    "node_election": election("leader.mjs", script("node", "leader.mjs"), ("sleep(100)", "work.step(term.fence)"), sigint=True),
    "node_election_signal": election(  # This throws what `fetch` does.
        "leader.mjs", script("node", "leader.mjs"),
        ("sleep(100)", "work.step(term.fence); AbortSignal.any([term.signal, stop.signal]).throwIfAborted()"),
    ),
    "c_election": election("election.c", c("election_main.c"), ("tick(quorlock_lease_fence(lease))",) * 2),  # The work is its parameter.
    "rust_election": election(
        "election.rs", rust("election_main.rs"), ('println!("fencing token {}", term.fence())', "while work::step(term.fence()).await {}"),
        changes=[("from_secs(5)", "from_secs(1)")],
    ),
}
