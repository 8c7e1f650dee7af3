"""Steady traffic with 40 ms of latency. tests/sim/cases/traffic.rs has the exact figures, so these bounds allow for a loaded machine."""

import asyncio

import pytest
from bed import ROOT
from shared_fixtures import on_backends
from steady_traffic import PERMITS, PRIMITIVES, WAIT, offer

pytestmark = pytest.mark.slow


@pytest.fixture
def far_url(bed, proxy_url):
    bed.ask("proxy-set", 0, "delay=20")
    return proxy_url


def assert_stays_in_use(url, primitive):
    capacity = asyncio.run(offer([url], PRIMITIVES[primitive], None, 4)).grants_per_second
    run = asyncio.run(offer([url], PRIMITIVES[primitive], 10 * capacity, 6))
    assert run.grants_per_second >= capacity / 2
    assert run.most_holders <= (PERMITS if primitive == "semaphore" else 1)
    assert run.recovery < WAIT


@on_backends()
def test_an_overloaded_lock_stays_in_use(far_url):
    assert_stays_in_use(far_url, "lock")


@on_backends("postgresql", "etcd", "zookeeper")
@pytest.mark.parametrize("primitive", ["semaphore", "writer"])
def test_an_overloaded_shared_lock_stays_in_use(far_url, primitive):
    assert_stays_in_use(far_url, primitive)


@on_backends("postgresql")
@pytest.mark.parametrize("version", [2, 3])
def test_an_overloaded_lock_stays_in_use_on_an_older_schema(server, far_url, drop_schema, version):
    server.sql("SET check_function_bodies = off;" + (ROOT / f"tests/formats/{version}/postgresql.sql").read_text())
    server.sql("GRANT USAGE ON SCHEMA quorlock TO app; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO app")
    assert_stays_in_use(far_url, "lock")
