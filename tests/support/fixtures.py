import contextlib
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorlock
from bed import ROOT, Bed
from programs import NODE, Program, eventually
from store_support import KEY
from stores import KINDS


@pytest.fixture
def bed():
    bed = Bed()
    yield bed
    bed.close()


@pytest.fixture
def url(bed):
    return bed.server()


@pytest.fixture
def client(url):
    with quorlock.Client(url, server_timeout=1, wait=30) as client:
        yield client


@pytest.fixture
def start(url, tmp_path):
    """Starts a program in the test's folder, where the packages are installed and QUORLOCK_URL is set."""
    (tmp_path / "node_modules").symlink_to(NODE)
    places = [Path(sys.executable).parent, NODE / ".bin", ROOT / "target/programs/usr/bin", os.environ["PATH"]]
    usual = {"PATH": os.pathsep.join(map(str, places)), "QUORLOCK_URL": url, "PYTHONUNBUFFERED": "1"}
    started = []

    def start(*words, terminal=False, **env):
        env = {name: value for name, value in (os.environ | usual | env).items() if value is not None}
        started.append(Program(words, tmp_path, env, terminal))
        return started[-1]

    yield start
    for program in started:
        program.kill()


# For the backends other than Redis.


@pytest.fixture(scope="session")
def stores():
    running = {}
    yield running
    for store in running.values():
        store.close()


@pytest.fixture
def store(stores, kind):
    if kind not in stores:
        stores[kind] = KINDS[kind]()
    stores[kind].thaw()
    stores[kind].wipe()
    return stores[kind]


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def pool(stack):
    return stack.enter_context(ThreadPoolExecutor(8))


@pytest.fixture
def connect(url, stack, pool):
    return lambda url=url, **options: stack.enter_context(quorlock.Client(url, **{"wait": 40, "server_timeout": 3} | options))


@pytest.fixture
def proxied(bed, store):
    """The URL by proxy 0."""
    return store.url.replace(f":{store.port}", ":" + bed.ask("proxy", f"127.0.0.1:{store.port}").rsplit(":")[-1])


@pytest.fixture
def queue(pool, store):
    """Lets a client wait for the lock, behind those who do."""

    def queue(client, **options):
        before, waiter = store.waiting(KEY), pool.submit(client.acquire, "job", **options)
        eventually(lambda: store.waiting(KEY) > before)
        return waiter

    return queue


@pytest.fixture
def own_store(kind, stack):
    """Starts a server for this test alone, with these options."""
    return lambda *options: stack.enter_context(contextlib.closing(KINDS[kind](*options)))
