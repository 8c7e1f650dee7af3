"""The judge rejects faulty recipes: those that an earlier release printed or advised, or that a page warns of."""

from dataclasses import replace

import pytest

from .builds import TTL, build
from .deployment import Deployment
from .events import burst, disconnect, lost_lease, outage, overrun, sigint, stop
from .judge import CRASH, HANG, LOCK_LEFT, NO_EXIT, OVERLAP, WORK_DROPPED, Failure
from .rows import CURRENT, RECIPES

pytestmark = pytest.mark.slow

DEF_DEPENDENCY = """
def order_lease(number: int):
    with blocking_locks.lock(f"orders/{number}") as lease:
        yield lease

@app.post("/orders/{number}/export")
def export(lease=Depends(order_lease)):
    while work.step(lease.fence):
        lease.ensure_held()
"""

BLOCKING_STREAM = """
gc.disable()  # A collection would free the lock, at a time that nobody can predict.

@app.post("/orders/{number}/export")
def export(number: int):
    def lines():
        with blocking_locks.lock(f"orders/{number}") as lease:
            while work.step(lease.fence):
                yield "line"

    return StreamingResponse(lines())
"""

OLD_PAGES = {
    "fastapi_stream": "frameworks/fastapi",
    "express": "frameworks/express",
    "celery_run_once": "frameworks/celery",
    "bullmq": "frameworks/bullmq",
    "apscheduler": "frameworks/apscheduler",
    "node_cron": "frameworks/node-cron",
    "django_command": "frameworks/django",
    "python_worker": "deployment",
    "node_worker": "deployment",
    "c_worker": "c",
    "java_worker": "java",
    "asyncio_election": "leader-election",
    "c_election": "leader-election",
}
"""Where the earlier release printed each recipe."""


def old(name, work=None, *changes):
    recipe = RECIPES[name]
    revision = f"10eea2c9:docs/{OLD_PAGES[name]}.md"
    return replace(recipe, revision=revision, work=work or recipe.work, changes=[*recipe.changes, *changes], drain=None)


def overrunning(name, change):
    return replace(RECIPES[name], changes=[change]).with_short_drain()


def old_fastapi(endpoint):
    imports = "import gc\nfrom fastapi import Depends\nfrom fastapi.responses import StreamingResponse\n"
    return old("fastapi_stream", ('@app.get("/metrics"', f'{imports}{endpoint}\n@app.get("/metrics"'))


NODE_STEPS = "while (await work.step(lease.fence)) lease.ensureHeld();"
HANDLER = ("({ fence: lease.fence })", f"{{ {NODE_STEPS} return {{}} }}")
C_ELECTION = old("c_election", None, ("```c fragment\n", "```c\n// election.c\n#define stop_scheduling quorlock_client_interrupt\n"))
ASYNCIO_ELECTION = old(
    "asyncio_election",
    ("asyncio.sleep(1)", "work.uncancellable_step(term.fence)"),
    ("import asyncio\n", "# async_leader.py\nimport asyncio\n"),
    ("asyncio.sleep(0.2)", "asyncio.Event().wait()"),
)
EVENT_ONLY = replace(RECIPES["python_election"], changes=[("    stop.set()\n    client.close(drain=20)\n", "    stop.set()\n")])
UNFENCED_AXUM = replace(RECIPES["axum"], changes=[("begin_fenced(&app.db, lease)", "app.db.acquire()"), ("tx.commit().await?;", "")])
EARLY_RELEASE = overrunning("node_worker", ("async (lease) => {", "async (lease) => { lease.signal.onabort = () => lease.release().catch(() => {})"))
EXIT_AFTER_CLOSE = overrunning("express", ("drain: 20_000 })", "drain: 20_000 }); process.exit()"))


def python_work(placeholder, lease=CURRENT):
    return placeholder, f"while work.step({lease}.fence): {lease}.ensure_held()  # "


def node_work(placeholder, lease="lease"):
    return placeholder, NODE_STEPS.replace("lease", lease) + placeholder


# The name, the recipe, the event, its verdict, and the wait that never ends or another part of the message.
FAULTY = [
    ("fastapi_def_dependency", old_fastapi(DEF_DEPENDENCY), burst, HANG, "every call has ended"),
    ("fastapi_blocking_stream", old_fastapi(BLOCKING_STREAM), disconnect, LOCK_LEFT, "another program gets the lock"),
    ("express", old("express", HANDLER), stop, NO_EXIT, "the standby exits"),
    ("express", old("express", HANDLER), sigint, LOCK_LEFT, None),
    ("axum_unfenced", UNFENCED_AXUM, disconnect, OVERLAP, "have added 1"),
    ("celery_run_once", old("celery_run_once", python_work('print("charged"')), outage, WORK_DROPPED, None),
    ("bullmq", old("bullmq", node_work("console.log('settled'")), outage, WORK_DROPPED, None),
    ("apscheduler", old("apscheduler", python_work('print(f"report', "run.lease")), stop, LOCK_LEFT, None),
    ("node_cron", old("node_cron", node_work("console.log('report'", "run.lease")), stop, LOCK_LEFT, None),
    ("django_command", old("django_command", python_work("self.stdout.write"), ("from shop.", "import quorlock\nfrom shop.")), stop, LOCK_LEFT, None),
    ("python_worker", old("python_worker", python_work("print(lease.fence)", "lease")), lost_lease, CRASH, None),
    ("node_worker", old("node_worker", node_work("console.log(lease.fence)")), lost_lease, CRASH, None),
    ("c_worker", old("c_worker"), outage, CRASH, None),
    ("java_worker", old("java_worker", None, ("drain.\n\n```java\n", "drain.\n\n```java\n// Worker.java\n")), lost_lease, CRASH, None),
    ("python_election", EVENT_ONLY, stop, NO_EXIT, "the standby exits"),
    ("asyncio_election", ASYNCIO_ELECTION, lost_lease, OVERLAP, None),
    ("c_election", C_ELECTION, outage, CRASH, None),
    ("c_election", C_ELECTION, stop, NO_EXIT, "the holder exits"),
    ("node_worker", EARLY_RELEASE, overrun, OVERLAP, None),
    ("express", EXIT_AFTER_CLOSE, overrun, WORK_DROPPED, "the phases were"),
]


@pytest.mark.parametrize(("name", "recipe", "event", "verdict", "wait"), FAULTY, ids=[f"{case[0]}-{case[2].__name__}" for case in FAULTY])
def test_a_faulty_recipe_is_rejected(name, recipe, event, verdict, wait, tmp_path, start, record_property):
    command = build(recipe, tmp_path, start)
    with Deployment(recipe, tmp_path, limits={wait: 5 * TTL}) as deployment:
        # Until the event, the recipe works.
        if event is overrun:
            deployment.launch(command, start, names="0")
            deployment.until_working(deployment.instances, "an instance works")
        else:
            deployment.launch(command, start)
            deployment.holder_and_standby()
        with pytest.raises(Failure) as caught:
            event(deployment)
        record_property("faulty recipe", (name, {event.__name__: caught.value.verdict}))
        assert caught.value.verdict == verdict and (wait or "") in str(caught.value), f"{caught.value}\n{deployment}"
