"""The recipes of the manual: where each is printed, how it starts, and which line stands for its work."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .bank import deposit
from .builds import TTL, c, cronjob, crontab, java, printed, rust, script, spring, spring_starter, with_accounts
from .hosts import BullMQ, Celery, Chat, Command, Election, Loop, Server, Supervised


@dataclass(frozen=True)
class Recipe:
    page: str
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
    main: str | None = None
    """The file that starts the server, if the work is in another."""
    commit: str | None = None
    """Where to read the page, if not in the working tree."""


def python_steps(lease):
    """Repeats the page's own check, with a step of the work after each."""
    return f"{lease}.ensure_held()", f"while work.step({lease}.fence): {lease}.ensure_held()"


def node_steps(lease):
    return f" {lease}.ensureHeld()", f" while (await work.step({lease}.fence)) {lease}.ensureHeld()"


def fastapi(action, work):
    return Recipe("frameworks/fastapi", Server, "orders/42", printed("uvicorn"), work, target=f"/orders/42/{action}", ready=("startup complete", 2))


def node_server(page, build):
    return Recipe(f"frameworks/{page}", Server, "orders/42", build, node_steps("lease"), target="/orders/42/pay", sigint=True)


def node_stream(main):
    work = ("for (const word of ['Hello', 'world'])", "for (const word = 'word'; await work.step(lease.fence); )")
    return Recipe("frameworks/node-streams", Chat, "chats/42", script("node", main), work, target="/chats/42", waits=False, sigint=True, main=main)


def node_scheduler(page, build):
    return Recipe(f"frameworks/{page}", Loop, "report", build, node_steps("run.lease"), [NIGHTLY], ready=("started", 1), scheduled=True, sigint=True)


def celery(lock, lease, change, **more):
    worker = printed("celery -A tasks worker", "--concurrency=2", "--without-mingle", "--without-gossip", "-l", "info")
    return Recipe("frameworks/celery", Celery, lock, worker, python_steps(lease), [("wait=45", "wait=5"), change], ready=(" ready.", 1), **more)


def cron(build):
    return Recipe("frameworks/cron", Command, "backup", build, ("./backup.sh", "./work.sh"), [ONE_TICK], scheduled=True)


def spring_service(host, lock, build, work, *changes, **more):
    """The page's services make one write. For long work, its text says which check to put between the steps."""
    return Recipe("reference/spring", host, lock, build, work, changes, ready=("Started Web", 1), **more)


def worker(page, build, work, **more):
    return Recipe(page, Loop, "report", build, work, **more)


def election(build, work, page="leader-election", **more):
    return Recipe(page, Election, "scheduler", build, work, **more)


CURRENT = "quorlock.current_lease()"
WRITE_ORDER = "store.write(key, locks.obtain(key).fence())"
ELECTIONS = "reference/elections"
NIGHTLY = ("0 3 * * *", "* * * * * *")
ONE_TICK = ("0 3 * * *", "@yearly")  # Two commands rarely start within the same second.
EVERY_FIVE_MINUTES = ("*/5 * * * *", "* * * * * *")

RECIPES = {
    "fastapi_async": fastapi("pay", ("await asyncio.sleep(0.01)", f"while await work.async_step({CURRENT}.fence): pass")),
    "fastapi_def": fastapi("refund", python_steps(CURRENT)),
    "fastapi_stream": fastapi("export", ("for _ in range(3):", "while await work.async_step(lease.fence):")),
    "fastapi_sqlalchemy": Recipe(
        "frameworks/fastapi", Server, "accounts/1", with_accounts(printed("uvicorn bank")),
        ("account.balance += amount", "while await work.async_step(lease.fence): account.balance += amount"),
        [('os.environ["DATABASE_URL"]', '"sqlite+aiosqlite:///bank.db"')], target="/accounts/1/deposit?amount=1", ready=("startup complete", 1),
    ),
    "django_view": Recipe(
        "frameworks/django", Server, "orders/42", printed("gunicorn"), python_steps(CURRENT), target="/orders/42/pay", ready=("Booting worker", 2)
    ),
    "express": node_server("express", printed("node")),
    "nestjs": node_server("nestjs", printed("node main", after="tsc main")),
    "fastify_stream": node_stream("fastify.mjs"),
    "hono_stream": node_stream("hono.mjs"),
    "axum": Recipe(
        "frameworks/axum", Server, "accounts/1", rust("main.rs"),
        ("let balance = balance.checked_add", "while work::step(lease.fence()).await {} let balance = balance.checked_add"),
        target=deposit(1), bank=True,
    ),
    "spring_lock": spring_service(
        Server, "stock/42", spring("--spring.lifecycle.timeout-per-shutdown-phase=10s"),
        ("store.write(item, lock.fence());", "while (store.write(item, lock.fence())) lock.lease().ensureHeld();"),
        target="/reserve",
    ),
    "spring_with_lock": Recipe(
        "frameworks/spring", Server, "import", spring_starter,
        ('store.write("import", CurrentLease.get().fence());', 'while (store.write("import", CurrentLease.get().fence())) {}'),
        target="/import", ready=("Started Starter", 1),
    ),
    "spring_registry": spring_service(
        Server, "orders/42", spring(),
        (WRITE_ORDER, f"{{ while ({WRITE_ORDER}) locks.obtain(key).lease().ensureHeld(); }}"),
        target="/pay",
    ),
    "celery_run_once": celery("charge/42", CURRENT, ("keep=24 * 3600", "keep=0.1"), target=("tasks.charge", [42]), retries=True),
    "celery_periodic": celery("sync", "run.lease", EVERY_FIVE_MINUTES, target=("tasks.sync", []), scheduled=True),
    "celery_beat": Recipe(
        "frameworks/celery", Supervised, "beat", printed("quorlock run beat", "--schedule=beat-$PORT"),
        ('headers.setdefault("sent_at", time.time())', 'work.step(os.environ["QUORLOCK_FENCE"])'),
        [('crontab(minute="*/5")', "0.05")],
    ),
    "bullmq": Recipe("frameworks/bullmq", BullMQ, "accounts/42", printed("node"), node_steps("lease"), waits=False, retries=True, sigint=True),
    "bullmq_signal": Recipe(
        "frameworks/bullmq", BullMQ, "accounts/42", printed("node"), (" lease.ensureHeld()", " while (await work.step(lease.fence, lease.signal));"),
        waits=False, retries=True,
    ),
    "apscheduler": Recipe(
        "frameworks/apscheduler", Loop, "report", printed("python"), python_steps("run.lease"),
        [('minute="*/5"', 'second="*"'), EVERY_FIVE_MINUTES], ready=("started", 1), scheduled=True,
    ),
    "node_cron": node_scheduler("node-cron", printed("node")),
    "nestjs_cron": node_scheduler("nestjs", printed("node schedule", after="tsc schedule")),
    "spring_shedlock": spring_service(
        Loop, "report", spring("--spring.main.web-application-type=none", cron="* * * * * *"),
        ('store.write("report", locks.fence("report"));', 'while (store.write("report", locks.fence("report"))) locks.lease("report").ensureHeld();'),
        ('"10m"', f'"{TTL}s"'), ('"5m"', '"0s"'), waits=False,
    ),
    "django_command": Recipe(
        "frameworks/django", Command, "send_invoices", printed("python manage.py send_invoices"), python_steps("quorlock.current_run().lease"),
        [ONE_TICK], scheduled=True,
    ),
    "crontab": cron(crontab),
    "kubernetes_cronjob": cron(cronjob),
    "python_worker": worker("deployment", script("python", "worker.py"), python_steps("lease")),
    "asyncio_worker": worker(
        "deployment", script("python", "async_worker.py"), ("await asyncio.sleep(0.01)", "while await work.async_step(lease.fence): pass")
    ),
    "node_worker": worker("deployment", script("node", "worker.mjs"), node_steps("lease"), sigint=True),
    "c_worker": worker("c", c("daemon.c"), ('puts("report");', "while (step(quorlock_lease_fence(lease)) && quorlock_lease_held(lease)) {}")),
    "java_worker": worker(
        "java", java("Worker", "Worker.java"), ("System.out.println(lease.fence());", "while (example.Work.step(lease.fence())) {}")
    ),
    "rust_worker": worker("rust", rust("worker.rs"), ('println!("fencing token {}", lease.fence())', "while work::step(lease.fence()).await {}")),
    "python_election": election(script("python", "leader.py"), ("time.sleep(0.1)", "work.step(term.fence)")),
    "asyncio_election": election(script("python", "async_leader.py"), ("asyncio.sleep(0.1)", "work.uncancellable_step(term.fence)")),
    "node_election": election(script("node", "leader.mjs"), ("sleep(100)", "work.step(term.fence)"), ELECTIONS, sigint=True),
    "node_election_signal": election(  # This throws what `fetch` does.
        script("node", "leader.mjs"), ("sleep(100)", "work.step(term.fence); AbortSignal.any([term.signal, stop.signal]).throwIfAborted()"),
        ELECTIONS,
    ),
    "c_election": election(c("election_main.c"), ("tick(quorlock_lease_fence(lease))",) * 2),  # The work is its parameter.
    "rust_election": election(
        rust("election_main.rs"), ('println!("fencing token {}", term.fence())', "while work::step(term.fence()).await {}"),
        ELECTIONS, changes=[("from_secs(5)", "from_secs(1)")],
    ),
}
