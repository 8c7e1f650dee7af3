"""The fixtures that all suites share. pytest.ini loads this file as a plugin."""

import contextlib
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import mysql_servers
import pytest
import quorlock
import stores
from bed import ROOT, Bed
from programs import NODE_MODULES, Program

LAUNCHERS = stores.KINDS | mysql_servers.KINDS


def on_backends(*backends, slow=()):
    """Runs a test on these backends, by default on PostgreSQL, etcd, MariaDB and ZooKeeper. It is marked as slow on those in `slow`.

    All tests of one backend run in the same worker, so its server starts only once.
    """
    marks = {name: [pytest.mark.xdist_group(name), *[pytest.mark.slow] * (name in slow)] for name in backends or stores.KINDS}
    return pytest.mark.parametrize("backend", [pytest.param(name, marks=marks[name]) for name in marks])


@pytest.fixture
def backend():
    """The backend of a test without `on_backends`."""
    return "redis"


@pytest.fixture
def bed():
    """The testbed, which runs Redis servers and TCP proxies."""
    with contextlib.closing(Bed()) as bed:
        yield bed


@pytest.fixture(scope="session")
def shared_servers():
    running = {}
    yield running
    for server in running.values():
        server.close()


@pytest.fixture
def server(shared_servers, backend):
    """The server of a backend other than Redis, without any locks. Later tests reuse it."""
    if backend not in shared_servers:
        shared_servers[backend] = LAUNCHERS[backend]()
    shared_servers[backend].thaw()
    shared_servers[backend].wipe()
    return shared_servers[backend]


@pytest.fixture
def url(backend, request):
    return request.getfixturevalue("bed").server() if backend == "redis" else request.getfixturevalue("server").url


@pytest.fixture
def client(url, backend):
    with quorlock.Client(url, server_timeout=1 if backend == "redis" else 3, wait=30) as client:
        yield client


@pytest.fixture
def start_server(backend, stack):
    """Starts a server for this test alone, with these options."""
    return lambda *options, **named: stack.enter_context(contextlib.closing(LAUNCHERS[backend](*options, **named)))


@pytest.fixture
def connect(url, stack, pool):
    """Creates a client whose timeouts suit a loaded machine. It is closed before `pool` waits for its threads."""
    return lambda url=url, **options: stack.enter_context(quorlock.Client(url, **{"wait": 40, "server_timeout": 3} | options))


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def pool(stack):
    return stack.enter_context(ThreadPoolExecutor(8))


@pytest.fixture
def start(url, tmp_path):
    """Starts a program in the test's folder, where the packages are installed and QUORLOCK_URL is set."""
    (tmp_path / "node_modules").symlink_to(NODE_MODULES)
    search_path = [Path(sys.executable).parent, NODE_MODULES / ".bin", ROOT / "target/programs/usr/bin", os.environ["PATH"]]
    defaults = {"PATH": os.pathsep.join(map(str, search_path)), "QUORLOCK_URL": url, "PYTHONUNBUFFERED": "1"}
    started = []

    def start(*words, terminal=False, **env):
        env = {name: value for name, value in (os.environ | defaults | env).items() if value is not None}
        started.append(Program(words, tmp_path, env, terminal))
        return started[-1]

    yield start
    for program in started:
        program.kill()
