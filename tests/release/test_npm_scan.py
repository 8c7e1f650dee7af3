"""npm hides a new version while it scans it. Verdaccio does not, so these tests run the real npm client against a mock, with empty packages."""

import json
import os
import tarfile
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch
from urllib.parse import unquote

import pytest
from registries import Npm
from rehearsal import SETTINGS
from settings import ReleaseError, read_settings

VERSION = "1.0.0"
PLATFORMS = [f"{SETTINGS['QUORLOCK_NPM_SCOPE']}/quorlock-{platform}" for platform in ("darwin-arm64", "linux-x64-gnu")]
IN_ORDER = [*((event, name) for event in ("uploaded", "served") for name in PLATFORMS), ("uploaded", "quorlock"), ("served", "quorlock")]


class ScanningRegistry(HTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.documents: dict[str, dict] = {}
        self.hidden: list[str] = []
        self.events: list[tuple[str, str]] = []
        # The scan of this package does not finish.
        self.held: str | None = None
        self.conflict = f'Cannot publish over previously staged version "{VERSION}".'

    def finish_one_scan(self) -> None:
        if self.hidden[0] == self.held:
            raise InterruptedError("the job is cancelled while it waits")
        self.events.append(("served", self.hidden.pop(0)))


class Handler(BaseHTTPRequestHandler):
    server: ScanningRegistry

    def reply(self, status: int, body: dict) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self) -> None:
        name = unquote(self.path[1:])
        if name not in self.server.documents or name in self.server.hidden:
            return self.reply(404, {"error": "Not found"})
        self.reply(200, self.server.documents[name])

    def do_PUT(self) -> None:
        document = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        name = document["name"]
        if name in self.server.documents:
            return self.reply(409, {"error": self.server.conflict})
        self.server.documents[name] = document
        self.server.hidden.append(name)
        self.server.events.append(("uploaded", name))
        self.reply(200, {})


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[ScanningRegistry]:
    """A registry that finishes one scan whenever the publisher sleeps."""
    with ScanningRegistry() as server:
        monkeypatch.setattr("registries.time", SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: server.finish_one_scan()))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def npm(server: ScanningRegistry, tmp_path: Path) -> Iterator[Npm]:
    (tmp_path / "npm").mkdir()
    manifest = tmp_path / "manifest.json"
    for name in ("quorlock", *PLATFORMS):
        manifest.write_text(json.dumps({"name": name, "version": VERSION}))
        with tarfile.open(tmp_path / f"npm/{name.rpartition('/')[2]}-{VERSION}.tgz", "w:gz") as archive:
            archive.add(manifest, "package/package.json")
    address = f"//127.0.0.1:{server.server_port}"
    (tmp_path / ".npmrc").write_text(f"{address}/:_authToken=rehearsal\nupdate-notifier=false\n")
    # npm must not see the developer's tokens or configuration.
    with patch.dict(os.environ, SETTINGS | {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}, clear=True):
        yield Npm({"registry": f"http:{address}"}, tmp_path, VERSION, read_settings())


def publish(npm: Npm) -> None:
    npm.upload([file for file in npm.files() if npm.matches(file) is None])


def cancel_during_scan(npm: Npm, server: ScanningRegistry, name: str) -> None:
    server.held = name
    with pytest.raises(InterruptedError):
        publish(npm)
    server.held = None


def test_the_main_package_waits_until_every_platform_is_served(npm: Npm, server: ScanningRegistry) -> None:
    publish(npm)
    assert server.events == IN_ORDER


@pytest.mark.parametrize("hidden", [PLATFORMS[1], "quorlock"])
def test_a_rerun_waits_for_a_hidden_package(npm: Npm, server: ScanningRegistry, hidden: str) -> None:
    cancel_during_scan(npm, server, hidden)
    publish(npm)
    assert server.events == IN_ORDER


def test_a_rerun_accepts_a_package_that_appears_after_the_lookup(npm: Npm, server: ScanningRegistry) -> None:
    cancel_during_scan(npm, server, PLATFORMS[1])
    npm.upload(npm.files())
    assert server.events == IN_ORDER


def test_a_hidden_package_with_other_content_stops_the_release(npm: Npm, server: ScanningRegistry) -> None:
    cancel_during_scan(npm, server, PLATFORMS[1])
    server.documents[PLATFORMS[1]]["versions"][VERSION]["dist"]["integrity"] = "sha512-other"
    with pytest.raises(ReleaseError, match=r"linux-x64-gnu.* with different content"):
        publish(npm)
    assert "quorlock" not in server.documents


def test_any_other_conflict_stops_the_release(npm: Npm, server: ScanningRegistry, capsys: pytest.CaptureFixture[str]) -> None:
    cancel_during_scan(npm, server, PLATFORMS[1])
    server.conflict = "Failed to save packument"
    with pytest.raises(ReleaseError, match="failed with status 1"):
        publish(npm)
    assert server.conflict in capsys.readouterr().err


def test_a_scan_that_times_out_stops_the_release(npm: Npm, server: ScanningRegistry, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("registries.SCAN_TIMEOUT_SECONDS", 0)
    with pytest.raises(ReleaseError, match=r"darwin-arm64.* is still hidden"):
        publish(npm)
    assert "quorlock" not in server.documents
