"""Spans and metrics, as OpenTelemetry's own SDK receives them."""

import asyncio
import gc
from collections import Counter

import pytest
import quorlock
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from programs import eventually
from quorlock import _events, telemetry

pytestmark = pytest.mark.slow


@pytest.fixture
def sdk():
    reader, spans, tracing = InMemoryMetricReader(), InMemorySpanExporter(), TracerProvider()
    tracing.add_span_processor(SimpleSpanProcessor(spans))
    telemetry.instrument(meter_provider=MeterProvider([reader]), tracer_provider=tracing)

    def points(name):
        metrics = [metric for scope in reader.get_metrics_data().resource_metrics[0].scope_metrics for metric in scope.metrics]
        return [point for metric in metrics if metric.name == f"quorlock.{name}" for point in metric.data.data_points]

    yield lambda: [span for span in spans.get_finished_spans() if span.name == "quorlock.hold"], points
    telemetry.uninstrument()


@pytest.mark.parametrize(
    ("names", "labels"),
    [(False, {}), (True, {"lock": "orders/42"}), (lambda name: name[:6], {"lock": "orders"}), (lambda name: name.split(":")[1], {})],
)
def test_acquires_and_holds_produce_spans_and_metrics(client, url, names, labels, request):
    reader, spans, tracing = InMemoryMetricReader(), InMemorySpanExporter(), TracerProvider()
    tracing.add_span_processor(SimpleSpanProcessor(spans))
    telemetry.instrument(names=names, meter_provider=MeterProvider([reader]), tracer_provider=tracing)
    request.addfinalizer(telemetry.uninstrument)

    async def lead():
        async with quorlock.AsyncClient(url, server_timeout=1) as other:
            lease = await other.election("orders/42").campaign()
            await other.break_lock("orders/42")
            await lease.confirm()

    with tracing.get_tracer("test").start_as_current_span("request", end_on_exit=False) as parent:
        with client.lock("orders/42"):
            assert client.try_acquire("orders/42") is None
        with pytest.raises(quorlock.LockLostError):
            asyncio.run(lead())
    ended = eventually(lambda: len(now := spans.get_finished_spans()) == 5 and now)
    assert all(span.parent == parent.context and span.attributes["quorlock.name"] == "orders/42" for span in ended)
    outcomes = [(span.name[9:], list(span.attributes.values())[-1], span.status.is_ok) for span in ended]
    assert sorted(outcomes) == [*[("acquire", "acquired", True)] * 2, ("acquire", "busy", True), ("hold", "released", True), ("hold", "taken", False)]

    scopes = reader.get_metrics_data().resource_metrics[0].scope_metrics
    metrics = next(scope.metrics for scope in scopes if scope.scope.name == "quorlock")
    points = {m.name[9:]: [(dict(p.attributes), p.count if hasattr(p, "count") else p.value) for p in m.data.data_points] for m in metrics}
    assert points["acquires"] == [({**labels, "outcome": "acquired"}, 2), ({**labels, "outcome": "busy"}, 1)]
    assert (points["lost"], points["wait"], points["hold"]) == ([({**labels, "reason": "taken"}, 1)], [(labels, 3)], [(labels, 2)])
    assert ({"server": client.stats().servers[0].address}, 0) in points["server.failures"]
    assert all(f"# TYPE {metric.name.replace('.', '_')}" in client.prometheus() for metric in metrics), "one dashboard serves both"


@pytest.mark.parametrize("events_are_late", [False, True])
def test_a_hold_has_ended_when_its_release_returns(client, url, sdk, monkeypatch, events_are_late):
    (holds, points), late, count, deliver = sdk, [], 0, _events._tell
    if events_are_late:
        monkeypatch.setattr(_events, "_tell", lambda *event: late.append(event))

    def one_more():
        nonlocal count
        count += 1
        assert len(holds()) == points("hold")[0].count == count

    async def main():
        async with quorlock.AsyncClient(url) as other:
            async with other.lock("a"):
                pass
            one_more()
            await (await other.acquire("a")).release()
            one_more()

    for _ in range(20):
        with client.lock("a"):
            pass
        one_more()
    asyncio.run(main())
    client.run_once("job", keep=60).run(lambda lease: None)
    one_more()
    client.acquire("given away").export()
    one_more()
    readers = []
    for i in range(3):
        with TracerProvider().get_tracer("test").start_as_current_span(str(i)) as parent:
            readers.append((client.rw_lock("rw").read().acquire(), parent.context))
    for reader, parent in (readers[1], readers[2], readers[0]):
        reader.release()
        one_more()
        assert holds()[-1].parent == parent

    if events_are_late:
        eventually(lambda: sum(event[1] == "ended" for event in late) >= count)
        for event in list(late):
            deliver(*event)
    eventually(lambda: not quorlock._observer.current.open)
    assert len(holds()) == points("hold")[0].count == count, "the core's events count nothing twice"


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 0, 2)])
def test_a_reentrant_hold_ends_with_its_last_level(client, sdk, monkeypatch, order):
    holds, points = sdk
    monkeypatch.setattr(_events, "_tell", lambda *event: None)
    levels = [client.lock_all(names, reentrant=True).acquire() for names in (["a", "b"], ["b"], ["a"])]
    for i in order:
        assert holds() == []
        assert levels[i].release() and not levels[i].release()
    assert [(span.attributes["quorlock.name"], span.attributes["quorlock.end"]) for span in holds()] == [("a", "released")]
    assert points("hold")[0].count == 1


def test_a_multi_lock_that_is_lost_at_its_release_has_a_failed_span(client, sdk):
    holds, points = sdk
    for _ in range(20):
        with pytest.raises(quorlock.LockLostError), client.lock_all(["a", "b"]):
            client.break_lock("b")
    assert [span.attributes["quorlock.end"] for span in holds()] == ["taken"] * 20
    eventually(lambda: points("lost")[0].value == 40)


def test_a_loss_ends_the_span_of_the_reader_that_has_found_it(client, sdk):
    holds, _ = sdk
    readers = [client.rw_lock("rw").read().acquire() for _ in range(2)]
    client.break_lock("rw")
    for count, reader in enumerate(readers, 1):
        with pytest.raises(quorlock.LockLostError):
            reader.release()
        eventually(lambda left=2 - count: len(quorlock._observer.current.open) == left)
        assert [span.attributes["quorlock.end"] for span in holds()] == ["taken"] * count


def test_counters_keep_the_calls_of_collected_clients(url, sdk):
    _, points = sdk
    seen = []
    for _ in range(3):
        with quorlock.Client(url) as client:
            client.acquire("a").release()
        (server,) = client.stats().servers
        del client
        gc.collect()
        seen.append(next(point.value for point in points("server.calls") if point.attributes["server"] == server.address))
    assert seen[0] >= 2 and seen[1] >= seen[0] + 2 and seen[2] >= seen[1] + 2


def test_rate_limit_calls_are_counted_beyond_the_life_of_their_client(url, sdk):
    _, points = sdk

    def calls():
        return Counter({point.attributes["outcome"]: point.value for point in points("rate_limit.calls")})

    before, waited = calls(), points("rate_limit.waited")[0].value
    for rounds in (1, 2):
        client = quorlock.Client(url, server_timeout=5)
        limit = client.rate_limit(f"counted/{rounds}", 2, 3600)
        assert limit.acquire() and limit.take() and not limit.take()
        assert calls() - before == {"allowed": 2 * rounds, "denied": rounds}
        del client, limit
        gc.collect()
    assert points("rate_limit.waited")[0].value > waited and points("rate_limit.waiting")[0].value == 0
