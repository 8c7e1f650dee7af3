"""The documented upload interfaces of Maven Central, crates.io and GitHub releases, on loopback. Uploads become files that it serves."""

import base64
import email
import hashlib
import io
import json
import subprocess
import threading
import zipfile
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

TOKEN = "rehearsal:not-a-secret"


class MockRegistries(ThreadingHTTPServer):
    def __init__(self, folder: Path, keyring: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(Handler, directory=folder))
        self.folder = folder
        self.keyring = keyring
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.releases: list[dict] = []
        self.deployment: list[dict] = []
        # A request whose URL contains this string fails.
        self.fail_on: str | None = None
        self.store("crates/index/config.json", json.dumps({"dl": f"{self.url}/crates/files", "api": f"{self.url}/crates"}).encode())
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def store(self, name: str, content: bytes) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("xb") as file:  # no registry replaces a file
            file.write(content)

    def bundle_errors(self, files: dict[str, bytes]) -> list[str]:
        errors = []
        for name in [name for name in files if name.endswith((".jar", ".pom"))]:
            for algorithm in ("md5", "sha1"):
                if files.get(f"{name}.{algorithm}") != hashlib.new(algorithm, files[name]).hexdigest().encode():
                    errors.append(f"invalid {algorithm} checksum for {name}")
            signature = self.folder / "signature.asc"
            signature.write_bytes(files.get(f"{name}.asc", b""))
            if subprocess.run(["gpgv", "--keyring", self.keyring, signature, "-"], input=files[name], capture_output=True).returncode:
                errors.append(f"invalid signature for {name}")
        return errors

    def deploy_bundle(self, content_type: str, body: bytes) -> None:
        [part] = email.message_from_bytes(f"Content-Type: {content_type}\r\n\r\n".encode() + body).get_payload()
        assert part.get_param("name", header="Content-Disposition") == "bundle"
        bundle = zipfile.ZipFile(io.BytesIO(part.get_payload(decode=True)))
        files = {name: bundle.read(name) for name in bundle.namelist()}
        errors = self.bundle_errors(files)
        self.deployment = [{"deploymentState": "VALIDATING"}, {"deploymentState": "FAILED" if errors else "PUBLISHING", "errors": errors}]
        if not errors:
            for name, content in files.items():
                self.store(f"maven/{name}", content)

    def publish_crate(self, body: bytes) -> None:
        end = 4 + int.from_bytes(body[:4], "little")
        metadata, crate = json.loads(body[4:end]), body[end + 4 :]
        entry = {key: metadata[key] for key in ("name", "vers", "features", "rust_version")}
        deps = [dependency | {"req": dependency["version_req"]} for dependency in metadata["deps"]]
        entry |= {"deps": deps, "cksum": hashlib.sha256(crate).hexdigest(), "yanked": False, "v": 2}
        self.store(f"crates/files/quorlock/{metadata['vers']}/download", crate)
        self.store("crates/index/qu/or/quorlock", json.dumps(entry).encode())

    def add_asset(self, name: str, content: bytes | None) -> None:
        """Without content, this leaves what GitHub keeps of a failed upload."""
        assets = self.releases[0]["assets"]
        assert all(asset["name"] != name for asset in assets)
        asset = {"name": name, "url": f"{self.url}/github/asset?name={name}", "state": "starter", "digest": None}
        if content is not None:
            self.store(f"downloads/{name}", content)
            asset |= {"state": "uploaded", "digest": f"sha256:{hashlib.sha256(content).hexdigest()}"}
        assets.append(asset)


class Handler(SimpleHTTPRequestHandler):
    server: MockRegistries

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, status: int, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write((body if isinstance(body, str) else json.dumps(body)).encode())

    def route(self) -> None:
        server, url = self.server, urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        registry = url.path.split("/")[1]
        if server.fail_on and server.fail_on in self.path:
            if url.path == "/github/upload":
                server.add_asset(query["name"], None)
            return self.reply(502, "an injected failure")
        if self.command == "GET" and registry != "github":
            return super().do_GET()
        tokens = {"portal": f"Bearer {base64.b64encode(TOKEN.encode()).decode()}", "crates": TOKEN, "github": f"Bearer {TOKEN}"}
        if self.headers["Authorization"] != tokens[registry]:
            return self.reply(401, "wrong token")

        match self.command, url.path.removeprefix("/github/repos/rehearsal/quorlock"):
            case "POST", "/portal/upload" if query == {"publishingType": "AUTOMATIC"}:
                server.deploy_bundle(self.headers["Content-Type"], body)
                return self.reply(201, "deployment-1")
            case "POST", "/portal/status" if query == {"id": "deployment-1"}:
                return self.reply(200, server.deployment.pop(0))
            case "PUT", "/crates/api/v1/crates/new":
                server.publish_crate(body)
            case "GET", path if path.startswith("/git/ref/tags/v"):
                pass
            case "GET", "/releases":
                return self.reply(200, server.releases)
            case "POST", "/releases":
                links = {"url": f"{server.url}/github/release", "upload_url": f"{server.url}/github/upload{{?name,label}}"}
                server.releases.append(json.loads(body) | links | {"assets": []})
                return self.reply(201, server.releases[-1])
            case "POST", "/github/upload":
                server.add_asset(query["name"], body)
            case "DELETE", "/github/asset":
                server.releases[0]["assets"] = [asset for asset in server.releases[0]["assets"] if asset["name"] != query["name"]]
            case "PATCH", "/github/release":
                server.releases[0] |= json.loads(body)
            case _:
                return self.reply(404, "not found")
        self.reply(200, {})

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = route
