"""Empty registries on loopback, and publish.py with their addresses and throwaway credentials."""

import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import requests
from bed import ROOT, until
from mock_registries import TOKEN, MockRegistries

WORK = ROOT / "target/release-check"
PACKAGES = WORK / "packages"
NODE = Path(shutil.which("node"))
NODE_MODULES = ROOT / "tests/release/node_modules"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
SETTINGS = dict(line.split("=") for line in (ROOT / "tests/release/settings.env").read_text().splitlines())
PASSPHRASE = "a throwaway passphrase"


def run(*command: object, **options) -> str:
    done = subprocess.run(list(map(str, command)), text=True, capture_output=True, **options)
    assert done.returncode == 0, f"{command} failed:\n{done.stdout}{done.stderr}"
    return done.stdout


def search_path(*folders: object) -> str:
    return os.pathsep.join(map(str, folders))


def new_signing_key(home: Path) -> str:
    """Return the secret key, and write the public one to home/public.gpg."""
    gpg = ["gpg", "--homedir", home, "--batch", "--pinentry-mode=loopback", "--passphrase", PASSPHRASE]
    try:
        run(*gpg, "--quick-generate-key", "Rehearsal <rehearsal@example.invalid>", "ed25519", "sign", "1d")
        run(*gpg, "--output", home / "public.gpg", "--export")
        return run(*gpg, "--armor", "--export-secret-keys")
    finally:
        run("gpgconf", "--homedir", home, "--kill", "gpg-agent")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Rehearsal(contextlib.ExitStack):
    def __init__(self, folder: Path, secret_key: str, keyring: Path) -> None:
        super().__init__()
        self.folder = folder
        self.secret_key = secret_key
        self.keyring = keyring
        self.path = os.environ["PATH"]

    def serve(self, *command: object) -> str:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        log = self.enter_context((self.folder / f"{port}.log").open("w"))
        server = self.enter_context(subprocess.Popen([str(word).format(port=port) for word in command], stdout=log, stderr=log))
        self.callback(server.kill)
        until(lambda: server.poll() is not None or is_listening(port), limit=300)
        assert server.poll() is None, Path(log.name).read_text()
        return f"http://127.0.0.1:{port}"

    def start(self) -> None:
        """Neither pypiserver nor Verdaccio falls back to a public registry."""
        folder = self.folder
        self.mock = self.enter_context(MockRegistries(folder / "mock", self.keyring))
        self.callback(self.mock.shutdown)
        (folder / "pypi").mkdir()
        options = ["--interface=127.0.0.1", "--port={port}", "--disable-fallback", "--authenticate=.", "--passwords=.", "--hash-algo=sha256"]
        self.pypi = self.serve(sys.executable, "-m", "pypiserver", "run", *options, folder / "pypi")
        verdaccio = {
            "storage": "npm",
            "auth": {"htpasswd": {"file": "htpasswd"}},
            "packages": {"**": {"access": "$all", "publish": "$authenticated"}},
            "max_body_size": "200mb",
            "web": {"enable": False},
        }
        config = folder / "verdaccio.yaml"
        config.write_text(json.dumps(verdaccio))
        self.npm = self.serve(NODE, NODE_MODULES / ".bin/verdaccio", "--config", config, "--listen", "127.0.0.1:{port}")
        login = requests.put(f"{self.npm}/-/user/org.couchdb.user:rehearsal", json={"name": "rehearsal", "password": TOKEN}, timeout=60)
        (folder / "npmrc").write_text(f"{self.npm.removeprefix('http:')}/:_authToken={login.json()['token']}\nupdate-notifier=false\n")

        self.triple = re.search(r"^host: (.+)", run("rustc", "-vV"), re.MULTILINE)[1]
        (folder / "loopback.toml").write_text(f"""
            targets = ["{self.triple}"]
            maven = {{ portal = "{self.mock.url}/portal", repository = "{self.mock.url}/maven" }}
            crates = {{ registry = "rehearsal", index = "{self.mock.url}/crates/index" }}
            pypi = {{ upload = "{self.pypi}", index = "{self.pypi}/simple" }}
            npm = {{ registry = "{self.npm}" }}
            github = {{ api = "{self.mock.url}/github" }}
        """)
        self.cargo_registry = {"CARGO_REGISTRIES_REHEARSAL_INDEX": f"sparse+{self.mock.url}/crates/index/"}

    def publish(self, *arguments: str, packages: Path = PACKAGES, **overrides: str) -> subprocess.CompletedProcess[str]:
        """Run publish.py without the developer's tokens, and without the configuration of their npm and twine."""
        # cargo reads the public index, for the crate's dependencies.
        kept = r"CARGO_HOME|RUSTUP_.*|CARGO_HTTP_.*|SSL_CERT_.*|(?i:(https|no)_proxy)"
        env = {"CARGO_HOME": str(Path.home() / ".cargo"), "RUSTUP_HOME": str(Path.home() / ".rustup")}
        env |= {name: value for name, value in os.environ.items() if re.fullmatch(kept, name)}
        env |= SETTINGS | self.cargo_registry
        env |= dict.fromkeys(("MAVEN_CENTRAL_TOKEN", "CARGO_REGISTRIES_REHEARSAL_TOKEN", "TWINE_USERNAME", "TWINE_PASSWORD", "GH_TOKEN"), TOKEN)
        env |= {"MAVEN_GPG_KEY": self.secret_key, "MAVEN_GPG_PASSPHRASE": PASSPHRASE, "npm_config_userconfig": str(self.folder / "npmrc")}
        env |= {"HOME": str(self.folder), "PATH": self.path}
        command = [sys.executable, ROOT / "tools/release/publish.py", packages, "--to", self.folder / "loopback.toml", *arguments]
        done = subprocess.run(command, cwd=self.folder, env=env | overrides, text=True, capture_output=True)
        for secret in (TOKEN, PASSPHRASE, "PRIVATE KEY", "Traceback"):
            assert secret not in done.stdout + done.stderr, done.stdout + done.stderr
        return done

    def published(self) -> dict[str, set[str]]:
        """Return the names of the files that each registry has stored."""
        patterns = {
            "maven": "mock/maven/**/*.jar",
            "crates": "mock/crates/files/quorlock/*",
            "pypi": "pypi/*",
            "npm": "npm/**/*.tgz",
            "github": "mock/downloads/*",
        }
        found = {registry: {path.name for path in self.folder.glob(pattern)} for registry, pattern in patterns.items()}
        return {registry: names for registry, names in found.items() if names}
