"""The page on paid APIs, with its own limits and periods, in several processes that use the openai package against a mock vendor."""

import json
import shutil
import time
from pathlib import Path

import pytest
from databases import free_port
from programs import eventually

from ..pages import page_of, write_page
from ..web import fetch
from .builds import LIBRARIES
from .vendor import REQUESTS, TOKENS, WINDOW

pytestmark = pytest.mark.slow


@pytest.fixture
def url(bed):
    return bed.server()


@pytest.fixture
def workers(start, tmp_path, vendor):
    def workers(count, *changes):
        write_page(page_of("llm.py"), tmp_path, 0, changes)
        shutil.copy(Path(__file__).with_name("work") / "callers.py", tmp_path)
        env = vendor.environment() | {"PYTHONPATH": str(LIBRARIES / "python"), "OPENAI_LOG": "info"}
        started = [start("python", "callers.py", SEED=str(seed), **env) for seed in range(count)]
        for worker in started:
            worker.expect("ready")
        return started

    return workers


def order(worker, tenant, *, tasks=1, calls=1, estimate=100, cost=(100, 100), seconds=0):
    worker.type(f"{tenant} {tasks} {calls} {estimate} {cost[0]} {cost[1]} {seconds}\n")


def budget(client, tenant):
    return client.rate_limit(f"budgets/{tenant}", 1_000_000, 86_400, strict=True)


def spent(client, tenant):
    return 1_000_000 - budget(client, tenant).peek().remaining


@pytest.mark.parametrize("cost, allowed", [(1, REQUESTS), (TOKENS // 4, 4)])
def test_the_vendor_refuses_what_exceeds_its_limits(cost, allowed, vendor):
    request = json.dumps({"messages": [{"content": f"a {cost} 0"}]}).encode()
    answers = [fetch(vendor.server_port, "/chat/completions", request) for _ in range(allowed + 2)]
    assert answers[allowed:] == [429, 429] and (len(vendor.accepted), len(vendor.refused)) == (allowed, 2)


LOADS = {
    "high estimates": {"estimate": 1000, "cost": (200, 800)},
    "long prompts": {"estimate": 12_000, "cost": (11_000, 12_000)},
    "small requests": {"estimate": 100, "cost": (20, 80)},
}


@pytest.mark.parametrize("load", LOADS)
def test_a_backlog_uses_most_of_the_vendors_limit(load, workers, vendor, record_property):
    started = workers(3)
    for number, worker in enumerate(started):
        order(worker, f"tenant-{number}", tasks=70, calls=1000, seconds=1, **LOADS[load])
    first = eventually(lambda: vendor.accepted)[0].at
    time.sleep(2 * WINDOW)
    sustained, peak = vendor.usage(first + WINDOW), max(vendor.usage(call.at - 1e-6) for call in vendor.accepted[:])
    calls, refused = len(vendor.accepted), len(vendor.refused)
    record_property("vendor", (load, f"{sustained:.0%} of its limit in the second minute, peak {peak:.0%}, {refused} refusals, {calls} calls"))
    assert not any("failed" in worker.out for worker in started), started
    assert sustained > 0.6  # Without refunds, high estimates would use 40%.
    assert refused == 0


def test_concurrent_calls_are_capped_across_workers(workers, vendor):
    vendor.replying.clear()
    started = workers(3)
    for worker in started:
        order(worker, "a", tasks=10)
    eventually(lambda: vendor.running >= 20)
    time.sleep(1)  # for a call too many
    vendor.replying.set()
    for worker in started:
        worker.expect("(a done.*){10}")
    assert vendor.most_running == 20


def test_the_sdk_waits_out_a_refusal_and_retries_a_server_error(workers, vendor, client):
    (worker,) = workers(1)
    vendor.failures.append(503)
    vendor.closed_until = time.monotonic() + 10
    order(worker, "a", estimate=5_000)
    worker.expect("a done")
    assert (len(vendor.failures), len(vendor.refused), spent(client, "a")) == (0, 1, 100)


@pytest.mark.parametrize("status, attempts, error", [(429, 3, "RateLimitError"), (503, 3, "InternalServerError"), (400, 1, "BadRequestError")])
def test_a_refused_call_costs_the_tenant_nothing_and_frees_its_permit(status, attempts, error, workers, vendor, client):
    vendor.failures += [status] * attempts
    (worker,) = workers(1)
    order(worker, "a", estimate=5_000)
    worker.expect(f"a failed: {error}")
    assert (vendor.failures, spent(client, "a"), client.semaphore("llm/calls", 20).available()) == ([], 0, 20)


def test_a_small_tenant_does_not_wait_for_the_backlog_of_a_large_one(workers, vendor):
    (worker,) = workers(1)
    order(worker, "large", tasks=200, estimate=500, cost=(500, 500))
    eventually(lambda: len(vendor.accepted) > 20)  # The burst is spent.
    before = len(vendor.accepted)
    order(worker, "small")
    worker.expect("small done")
    assert [call.tenant for call in vendor.accepted].index("small") - before < 40


def test_a_tenant_pays_the_actual_cost_and_stops_when_its_budget_is_spent(workers, vendor, client):
    (worker,) = workers(1)
    assert budget(client, "a").take(1_000_000 - 9_000)
    # With refunds, 9,000, 7,000 and 5,000 tokens cover the estimate.
    order(worker, "a", calls=10, estimate=4_900, cost=(2_000, 2_000))
    worker.expect("a failed: LockBusyError")
    assert len(vendor.accepted) == 3
    order(worker, "b")
    worker.expect("b done")


def test_an_estimate_above_the_burst_is_served_and_refunded(workers, client):
    (worker,) = workers(1)
    order(worker, "a", estimate=12_000)
    worker.expect("a done")
    assert spent(client, "a") == 100


def test_a_cost_above_the_estimate_is_not_counted(workers, client):
    (worker,) = workers(1)
    order(worker, "a", estimate=500, cost=(20_000, 20_000))
    worker.expect("a done")
    assert spent(client, "a") == 500


def await_token_waiters(vendor, client):
    eventually(lambda: vendor.accepted and client.semaphore("llm/calls", 20).available() == 10)


def test_cancelled_calls_cost_the_tenant_only_if_they_were_sent(workers, vendor, client):
    vendor.replying.clear()
    (worker,) = workers(1)
    # One call is sent, nine wait for tokens, and the others for their turn.
    order(worker, "a", tasks=30, estimate=10_000)
    await_token_waiters(vendor, client)
    worker.type("cancel\n")
    eventually(lambda: worker.out.count("a failed: CancelledError") == 30, worker.__repr__)
    assert spent(client, "a") == 10_000 * len(vendor.accepted)


def test_a_tenant_without_a_budget_takes_no_tokens_from_the_others(workers, client):
    (worker,) = workers(1, ("80_000, 60", "80_000, 86_400"))  # The bucket hardly refills.
    assert budget(client, "a").take(1_000_000)
    order(worker, "a", estimate=5_000)
    worker.expect("a failed: LockBusyError")
    assert client.rate_limit("llm/tokens", 80_000, 86_400, burst=10_000).peek().remaining == 10_000


def test_concurrent_calls_beyond_the_budget_take_no_tokens_from_the_others(workers, vendor, client):
    vendor.replying.clear()
    (worker,) = workers(1, ("80_000, 60", "80_000, 86_400"))
    assert budget(client, "a").take(1_000_000 - 5_000)
    order(worker, "a", tasks=10, estimate=4_000)
    worker.expect("(a failed: LockBusyError.*){9}")
    assert 6_000 <= client.rate_limit("llm/tokens", 80_000, 86_400, burst=10_000).peek().remaining < 7_000


@pytest.mark.parametrize("fields, cost", [('"response": type("Response", (), {"status_code": 529})', 0), ('"status_code": 422', 5_000)])
def test_an_error_without_a_cause_is_a_refusal_only_if_it_has_a_response(fields, cost, workers, vendor, client):
    """Anthropic's SDK raises the first kind, and FastAPI's HTTPException is of the second."""
    failure = f'raise type("Failure", (Exception,), {{{fields}}})'
    (worker,) = workers(1, ("reply = await sdk.chat.completions.create(**request)", failure))
    order(worker, "a", estimate=5_000)
    worker.expect("a failed: Failure")
    assert spent(client, "a") == cost


def test_a_failed_connection_after_the_reply_does_not_erase_its_cost(workers, vendor, client):
    failure = 'raise type("ConnectError", (Exception,), {})'
    (worker,) = workers(1, ("reply.usage.total_tokens", f"reply.usage.total_tokens; {failure}"))
    order(worker, "a", estimate=5_000)
    worker.expect("a failed: ConnectError")
    assert spent(client, "a") == 100


def test_a_call_that_is_cancelled_after_a_refusal_costs_the_tenant_nothing(workers, vendor, client):
    (worker,) = workers(1)
    vendor.closed_until = time.monotonic() + 100
    order(worker, "a", estimate=5_000)
    worker.expect("Retrying request")
    worker.type("cancel\n")
    worker.expect("a failed: CancelledError")
    assert spent(client, "a") == 0


def test_an_unreachable_vendor_costs_the_tenant_nothing(workers, vendor, client):
    vendor.url = f"http://127.0.0.1:{free_port()}"
    (worker,) = workers(1)
    order(worker, "a", estimate=5_000)
    worker.expect("a failed: APIConnectionError")
    assert spent(client, "a") == 0


def test_a_call_that_times_out_after_it_was_sent_costs_its_estimate(workers, vendor, client):
    vendor.replying.clear()
    (worker,) = workers(1, ("AsyncOpenAI()", "AsyncOpenAI(timeout=openai.Timeout(60, read=0.5))"))
    order(worker, "a", estimate=5_000)
    worker.expect("a failed: APITimeoutError")
    assert spent(client, "a") == 5_000


@pytest.mark.parametrize("replies_in_time", [True, False])
def test_a_shutdown_with_a_backlog_charges_only_for_the_calls_that_were_sent(replies_in_time, workers, vendor, client):
    """The estimates of the backlog exceed the budget, but its cost does not."""
    vendor.replying.clear()
    (worker,) = workers(1)
    order(worker, "a", tasks=1_200, estimate=900, cost=(500, 500))
    eventually(lambda: vendor.running == 10)
    worker.type(f"close {60 if replies_in_time else 0.5}\n")
    if replies_in_time:
        order(worker, "b")
        worker.expect("b failed: ClosedError")
        vendor.replying.set()
    worker.expect("closed")
    eventually(lambda: worker.out.count("a failed") + worker.out.count("a done") == 1_200, worker.__repr__)
    assert "LockBusyError" not in worker.out
    assert len(vendor.accepted) == 10 and spent(client, "a") == 10 * (500 if replies_in_time else 900)


def test_a_shutdown_charges_nothing_for_the_calls_that_wait_for_tokens(workers, vendor, client):
    (worker,) = workers(1)
    order(worker, "a", tasks=200, estimate=10_000, cost=(10_000, 10_000))
    await_token_waiters(vendor, client)
    worker.type("close 2\n")
    worker.expect("closed")
    eventually(lambda: worker.out.count("a failed") + worker.out.count("a done") == 200, worker.__repr__)
    assert spent(client, "a") == 10_000 * len(vendor.accepted)
