"""OpenTelemetry, as its own SDK sees it; the text and the dashboard, as Prometheus does."""

import asyncio
import contextlib
import gc
import http.client
import http.server
import json
import random
import threading
import time
from urllib.parse import urlencode

import pytest
import quorlock
from bed import ROOT
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from panels import draw
from databases import free_port
from programs import eventually
from quorlock import _events, telemetry

PANELS = json.loads((ROOT / "docs/dashboard.json").read_text())["panels"]


@pytest.mark.parametrize(
    ("names", "labels"),
    [(False, {}), (True, {"lock": "orders/42"}), (lambda name: name[:6], {"lock": "orders"}), (lambda name: name.split(":")[1], {})],
)
def test_spans_and_metrics(client, url, names, labels, request):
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
    told = [(span.name[9:], list(span.attributes.values())[-1], span.status.is_ok) for span in ended]
    assert sorted(told) == [*[("acquire", "acquired", True)] * 2, ("acquire", "busy", True), ("hold", "released", True), ("hold", "taken", False)]

    scopes = reader.get_metrics_data().resource_metrics[0].scope_metrics
    metrics = next(scope.metrics for scope in scopes if scope.scope.name == "quorlock")
    points = {m.name[9:]: [(dict(p.attributes), p.count if m.unit else p.value) for p in m.data.data_points] for m in metrics}
    assert points["acquires"] == [({**labels, "outcome": "acquired"}, 2), ({**labels, "outcome": "busy"}, 1)]
    assert (points["lost"], points["wait"], points["hold"]) == ([({**labels, "reason": "taken"}, 1)], [(labels, 3)], [(labels, 2)])
    assert ({"server": client.stats().servers[0].address}, 0) in points["server.failures"]
    assert all(f"# TYPE {metric.name.replace('.', '_')}" in client.prometheus() for metric in metrics), "one dashboard serves both"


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


@pytest.mark.parametrize("events_are_late", [False, True])
def test_a_hold_has_ended_when_its_release_returns(client, url, sdk, monkeypatch, events_are_late):
    (holds, points), late, count, tell = sdk, [], 0, _events._tell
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
            tell(*event)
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


def test_counters_keep_the_calls_of_clients_that_are_gone(url, sdk):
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


def test_promtool_takes_the_text(client, start, tmp_path):
    client.acquire("secret name").release()
    text = client.prometheus(app='a"b\\c\nd')
    assert r'quorlock_hold_seconds_bucket{app="a\"b\\c\nd",le="+Inf"} 1' in text and "secret" not in text
    (tmp_path / "metrics").write_text(text)
    start("sh", "-c", "promtool check metrics < metrics").ends()
    for name in ("le", "1a", "a b", ""):
        with pytest.raises(quorlock.InvalidArgumentError, match=f'labels = "{name}"'):
            client.prometheus(**{name: 1})


def test_each_panel_shows_something_when_a_server_dies_and_leases_are_lost(bed, start, tmp_path, request):
    client, port = quorlock.Client(bed.servers(3)), free_port()
    request.addfinalizer(client.close)

    class Page(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n" + client.prometheus().encode())

    def work():
        with contextlib.suppress(quorlock.ClosedError):
            while True:
                with contextlib.suppress(TimeoutError, ConnectionError, quorlock.LockLostError), client.lock("job", wait=0.15, max_hold=0.1):
                    time.sleep(random.expovariate(25))

    def ask(target):
        query = target["expr"].replace("$job", ".*").replace("$__rate_interval", "2s")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            connection.request("GET", "/api/v1/query_range?" + urlencode({"query": query, "start": began, "end": time.time(), "step": 0.25}))
            return json.load(connection.getresponse())["data"]["result"]

    def shows(target, moments):
        return any(sum(float(value) > 0 for _, value in series["values"]) >= moments for series in ask(target))

    page = http.server.HTTPServer(("127.0.0.1", 0), Page)
    request.addfinalizer(page.shutdown)
    for task in (page.serve_forever, work, work, work, work):
        threading.Thread(target=task, daemon=True).start()
    job = {"job_name": "shop", "scrape_interval": "500ms", "static_configs": [{"targets": [f"127.0.0.1:{page.server_port}"]}]}
    (tmp_path / "config").write_text(json.dumps({"scrape_configs": [job]}))
    start("prometheus", "--config.file=config", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}").says("ready to receive")
    began = time.time()
    eventually(lambda: shows(PANELS[0]["targets"][0], 16))
    bed.ask("kill", 3)
    for target in (target for panel in PANELS for target in panel["targets"]):
        eventually(lambda target=target: shows(target, 16), target.__repr__)
    (ROOT / "target/outside/dashboard.svg").write_text(draw(PANELS, ask))
    assert all(panel["title"] in (ROOT / "docs/dashboard.svg").read_text() for panel in PANELS), "copy target/outside/dashboard.svg there"
