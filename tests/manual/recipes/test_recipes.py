"""Every recipe survives every event, and every recipe of the manual has a row."""

import re
from dataclasses import replace

import pytest

from ..pages import PAGES, blocks, page_of
from .builds import build, rust
from .deployment import Deployment
from .events import EVENTS, overrun, sigint
from .judge import HANG, Failure
from .rows import RECIPES

pytestmark = pytest.mark.slow

SERVICE = re.compile(r"SIGTERM|SignalKind|ShutdownHook|\.listen\(|FastAPI\(|while True|while \(true\)|while \(?term\.held|election_campaign")
"""What gives a code block away as a server or a worker."""

WITHOUT_A_SERVICE = ["orders.test.js", "job.py", "llm.py"]
"""A file of each page that prints neither. ../test_frameworks.py, test_ray_dask.py and test_paid_apis.py run them."""


@pytest.mark.parametrize("name", RECIPES)
def test_a_recipe_survives_every_event(name, tmp_path, start, record_property):
    recipe = RECIPES[name]
    command = build(recipe, tmp_path, start)
    pending = [*EVENTS, *[sigint] * recipe.sigint]
    verdicts, failures = {}, []
    # The same processes go through all events, so the stop also shows what an earlier event has left in them.
    while pending:
        with Deployment(recipe, tmp_path) as deployment:
            try:
                deployment.launch(command, start)
                while pending and not deployment.instances[0].was_signalled:
                    pending[0](deployment)
                    verdicts[pending.pop(0).__name__] = "ok"
            except Failure as failure:
                event = pending.pop(0).__name__
                verdicts[event] = failure.verdict.upper()
                failures.append(f"=== {event}: {failure}\n{deployment}")
    record_property("recipe", (name, verdicts))
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


@pytest.mark.parametrize("name", [name for name, recipe in RECIPES.items() if recipe.drain])
def test_work_that_outlasts_the_drain_ends_as_the_page_says(name, tmp_path, start, record_property):
    recipe = RECIPES[name].with_short_drain()
    with Deployment(recipe, tmp_path) as deployment:
        try:
            deployment.launch(build(recipe, tmp_path, start), start, names="0")
            overrun(deployment)
        except Failure as failure:
            record_property("recipe", (name, {"overrun": failure.verdict.upper()}))
            pytest.fail(f"{failure}\n{deployment}", pytrace=False)
    record_property("recipe", (name, {"overrun": "ok"}))


def test_the_axum_recipe_rejects_a_stale_holder(tmp_path, start):
    recipe = RECIPES["axum"]
    with Deployment(recipe, tmp_path) as deployment:
        deployment.launch(build(recipe, tmp_path, start), start)
        deployment.finish_work()

        def deposit():
            request = deployment.instances[0].call()
            deployment.until(lambda: request.succeeded() is not None, HANG, "the call has ended")
            return request.statuses[-1], deployment.bank.balance()

        assert deposit() == (200, 1)
        deployment.bank.db.execute("UPDATE quorlock_fences SET fence = 2 ^ 53")
        assert deposit() == (500, 1)


def test_the_test_on_the_axum_page_passes(tmp_path, start):
    command = build(replace(RECIPES["axum"], build=rust("--test", "main.rs")), tmp_path, start)
    assert " 1 passed" in start(*command).exits().out


def test_every_framework_page_has_a_row():
    with_a_row, exempt = {recipe.page() for recipe in RECIPES.values()}, set(map(page_of, WITHOUT_A_SERVICE))
    frameworks = {path.name: page for path, page in PAGES.items() if path.parent.name == "frameworks"}
    assert frameworks
    assert {name for name in frameworks if frameworks[name] not in with_a_row} == {name for name in frameworks if frameworks[name] in exempt}


def test_every_server_and_worker_in_the_manual_has_a_row():
    pages = {name: recipe.page() for name, recipe in RECIPES.items()}
    for path, page in PAGES.items():
        rows = [recipe for name, recipe in RECIPES.items() if pages[name] == page]
        placeholders = [recipe.work[0] for recipe in rows] + [f"// {recipe.file}\n" for recipe in rows if recipe.main]
        for block in filter(SERVICE.search, blocks(r"\w.*", page)):
            assert any(placeholder in block for placeholder in placeholders), f"rows.py has no row for this block of {path.name}:\n{block}"
