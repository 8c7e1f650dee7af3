"""The text format and the dashboard, checked by Prometheus itself."""

import contextlib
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
from databases import free_port
from programs import eventually

from .panels import draw

pytestmark = pytest.mark.slow

PANELS = json.loads((ROOT / "docs/dashboard.json").read_text())["panels"]


def test_promtool_accepts_the_metrics(client, start, tmp_path):
    client.acquire("secret name").release()
    text = client.prometheus(app='a"b\\c\nd')
    assert r'quorlock_hold_seconds_bucket{app="a\"b\\c\nd",le="+Inf"} 1' in text and "secret" not in text
    (tmp_path / "metrics").write_text(text)
    start("sh", "-c", "promtool check metrics < metrics").exits()
    for name in ("le", "1a", "a b", ""):
        with pytest.raises(quorlock.InvalidArgumentError, match=f'labels = "{name}"'):
            client.prometheus(**{name: 1})


def test_each_dashboard_panel_has_data_when_a_server_dies_and_leases_are_lost(bed, start, tmp_path, request):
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

    # On a busy machine, few scrapes see one of the short leases above.
    steady = client.acquire("steady")
    page = http.server.HTTPServer(("127.0.0.1", 0), Page)
    request.addfinalizer(page.shutdown)
    for task in (page.serve_forever, work, work, work, work):
        threading.Thread(target=task, daemon=True).start()
    job = {"job_name": "shop", "scrape_interval": "500ms", "static_configs": [{"targets": [f"127.0.0.1:{page.server_port}"]}]}
    (tmp_path / "config").write_text(json.dumps({"scrape_configs": [job]}))
    start("prometheus", "--config.file=config", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}").expect("ready to receive")
    began = time.time()
    eventually(lambda: shows(PANELS[0]["targets"][0], 16))
    bed.ask("kill", 3)
    for target in (target for panel in PANELS for target in panel["targets"]):
        eventually(lambda target=target: shows(target, 16), target.__repr__)
    steady.ensure_held()
    (ROOT / "target/integrations/dashboard.svg").write_text(draw(PANELS, ask))
    assert all(panel["title"] in (ROOT / "docs/dashboard.svg").read_text() for panel in PANELS), "copy target/integrations/dashboard.svg there"
