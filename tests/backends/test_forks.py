"""A worker that is forked during another thread's first use of a feature can use that feature.

bindings-c/tests/forks.c does the same without a GIL.
"""

import json
import subprocess
import sys

import pytest
from databases import HOST, free_port
from quorlock.sql import create_fence_table
from shared_fixtures import on_backends

from . import first_use
from .helpers import start_tls_server, start_tls_zookeeper

# The seconds between two forks. Short pauses cover the start of a call, and long ones its end.
PAUSES = [0.0001, 0.002, 0.01]


def assert_workers_finish(url, features, *, workers=6, pauses=PAUSES, **options):
    arguments = url, json.dumps(options, default=str), str(workers), json.dumps(pauses), *features
    done = subprocess.run([sys.executable, "-B", first_use.__file__, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    print(len(features) * len(pauses), "trials,", int(done.stdout), "workers")


def test_workers_finish_after_the_commonest_first_uses(url):
    assert_workers_finish(url, ["client", "lock", "asyncio", "busy", "invalid", "schedule", "limit"], workers=4, pauses=PAUSES[:1])


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("topology", ["memory", "server", "servers 3", "sentinels 3", "cluster 1"])
def test_workers_finish_after_any_first_use_on_redis(topology, bed):
    urls = ["memory://forks"] if topology == "memory" else bed.ask(*topology.split()).split()
    extra = [*first_use.SHARED, *first_use.ON_REDIS] if len(urls) == 1 else ["read-write", "limit"]
    assert_workers_finish(" ".join(urls), [*first_use.ON_EVERY_BACKEND, *extra])


@pytest.mark.slow
@pytest.mark.timeout(900)
@on_backends()
def test_workers_finish_after_any_first_use_on_other_backends(backend, url):
    features = [feature for feature in first_use.ON_EVERY_BACKEND if feature != "credentials" or "@" in url]
    if backend == "mysql":
        with first_use.open_mysql(url) as db:
            create_fence_table(db)
    assert_workers_finish(url, [*features, *(["fenced"] if backend == "mysql" else first_use.SHARED)])


@pytest.mark.slow
@pytest.mark.timeout(900)
@on_backends("redis", "postgresql", "etcd", "mysql", "zookeeper")
def test_workers_finish_after_a_first_use_of_tls(backend, bed, start_server, certificates, tmp_path):
    ca, certificate, key, port = certificates / "ca", certificates / "local", certificates / "local.key", free_port()
    if backend == "redis":
        bed.server("--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", ca)
        url = f"rediss://{HOST}:{port}"
    elif backend == "zookeeper":
        url = start_tls_zookeeper(start_server, certificates, tmp_path)[1].replace("://", "s://")
    else:
        secure = start_tls_server(start_server, backend, certificates, "local")
        url = f"etcds://{secure.with_tls}" if backend == "etcd" else f"{secure.url}?sslmode=require"
    assert_workers_finish(url, ["client", "lock", "asyncio", "busy"], ca_file=ca, client_cert=certificate, client_key=key)
