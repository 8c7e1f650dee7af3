"""Installs the packages, and runs servers, programs and tests, for test.py and check_manual.py.

The packages are installed as a user would, below target/examples: the wheel and the npm tarball from DIST (what `make wheel npm` makes:
target/dist/PROFILE), and the C library into a prefix. PROFILE is the cargo profile, ci by default.
"""

import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
EXAMPLES = ROOT / "examples"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
PROFILE = os.environ.get("PROFILE", "ci")
DIST = Path(os.environ.get("DIST", TARGET / "dist" / PROFILE)).absolute()
WORK = TARGET / "examples"
PYTHON = str(WORK / "venv/bin/python")
PREFIX = str(WORK / "prefix")
TESTBED = str(TARGET / PROFILE / "quorlock-testbed")
LANGUAGES = ["rust", "python", "node", "c"]

# They have other features of tokio, so the core is compiled again.
RUST_EXAMPLES = ("-p", "quorlock-examples", "-p", "workspace-hack")


def run(*argv: object, cwd: Path = ROOT, **env: str) -> None:
    subprocess.run([str(word) for word in argv], cwd=cwd, env=os.environ | env, check=True)


def c_environment() -> dict[str, str]:
    return {"PKG_CONFIG_PATH": f"{PREFIX}/lib/pkgconfig", "LD_LIBRARY_PATH": f"{PREFIX}/lib"}


def the(pattern: str) -> Path:
    found = list(DIST.glob(pattern))
    assert len(found) == 1, f"{len(found)} {pattern} in {DIST}: run `make wheel npm PROFILE={PROFILE}`"
    return found[0]


def prepare() -> None:
    """Builds and installs everything, into new folders."""
    shutil.rmtree(WORK, ignore_errors=True)
    WORK.mkdir(parents=True)
    build = ("cargo", "build", "--quiet", "--profile", PROFILE)
    run(*build, "-p", "quorlock-tests", "--bin", "quorlock-testbed")
    run(*build, *RUST_EXAMPLES)

    others = ("-r", EXAMPLES / "python/requirements.txt", "-r", ROOT / "bindings-python/requirements-hosts.txt")
    run("tools/venv.sh", WORK / "venv", the("*.whl"), *others, PYTHON=sys.executable)

    node = WORK / "node"
    shutil.copytree(EXAMPLES / "node", node, ignore=shutil.ignore_patterns("node_modules"))
    run("npm", "install", "--no-audit", "--no-fund", "--loglevel=error", the("*.tgz"), cwd=node)

    run(*build, "-p", "quorlock-c")
    run("bindings-c/install.sh", TARGET / PROFILE, PREFIX=PREFIX)
    (WORK / "c").mkdir()
    run("make", "--silent", "-f", EXAMPLES / "c/Makefile", f"VPATH={EXAMPLES / 'c'}", cwd=WORK / "c", **c_environment())


class Bed:
    """Servers of one test."""

    def __init__(self, *arguments: str) -> None:
        self._command = [TESTBED, *arguments]

    def __enter__(self) -> "Bed":
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(self._command, stdin=pipe, stdout=pipe, text=True, bufsize=1)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.communicate(timeout=30)

    def ask(self, line: str) -> str:
        assert self._process.stdin is not None and self._process.stdout is not None
        self._process.stdin.write(line + "\n")
        status, _, answer = self._process.stdout.readline().rstrip("\n").partition(" ")
        assert status == "ok", f"{line}: {answer}"
        return answer

    def servers(self, count: int) -> str:
        """Starts them; gives REDIS_URLS."""
        return self.ask(f"servers {count}").replace(" ", ",")

    def everywhere(self, command: str) -> list[str]:
        """The answers of all three servers."""
        return [self.ask(f"cmd {server} {command}") for server in range(3)]


class Process:
    """A program that runs; killed at the end, and after five minutes whatever happens."""

    def __init__(self, argv: list[str], urls: str, cwd: str | None = None, **env: str) -> None:
        environment = os.environ | c_environment() | {"REDIS_URLS": urls} | env
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(argv, stdout=pipe, stderr=pipe, text=True, env=environment, cwd=cwd)
        self._limit = threading.Timer(300, self._process.kill)

    def __enter__(self) -> "Process":
        self._limit.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.communicate()
        self._limit.cancel()

    def until(self, beginning: str) -> str:
        """Waits for a line that begins so, and gives the rest of it."""
        assert self._process.stdout is not None
        for line in self._process.stdout:
            if line.startswith(beginning):
                return line.removeprefix(beginning).strip()
        raise AssertionError(f"it ended without {beginning!r}: {self.end()}")

    def signal(self, number: signal.Signals) -> None:
        self._process.send_signal(number)

    def end(self) -> tuple[int, str, str]:
        """Waits for the end; gives the exit code and what was not read yet."""
        assert self._process.stdout is not None and self._process.stderr is not None
        with ThreadPoolExecutor(1) as pool:  # communicate() would skip what `until` has read ahead
            errors = pool.submit(self._process.stderr.read)
            output = self._process.stdout.read()
        return self._process.wait(), output, errors.result()


def run_tests(functions: dict[Callable[[str], None], list[str]], words: list[str]) -> int:
    """Runs each function for each of its languages, and returns the exit code. Words select the tests whose names contain one of them."""
    tests = [(f"{test.__name__} {language}".strip(), test, language) for test, languages in functions.items() for language in languages]
    tests = [test for test in tests if not words or any(word in test[0] for word in words)]

    def passes(test: tuple[str, Callable[[str], None], str]) -> bool:
        name, function, language = test
        began = time.monotonic()
        try:
            function(language)
        except Exception:
            print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
            return False
        print(f"ok {name} ({time.monotonic() - began:.1f} s)", flush=True)
        return True

    # They wait more than they work.
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(passes, tests))
    print(f"examples: {results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1
