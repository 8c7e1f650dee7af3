"""A ZooKeeper server that cannot work is reported with the cause."""

import contextlib

import pytest
import quorlock
from databases import HOST
from programs import eventually
from protocol_proxy import TcpServer
from shared_fixtures import on_backends

from ..helpers import assert_refused
from .helpers import url_of_members
from .proxy import ZooKeeperProxy

pytestmark = on_backends("zookeeper")


@pytest.fixture
def client_with_error(server, stack):
    """Returns a client whose server answers every request with this error code."""
    return lambda code: stack.enter_context(quorlock.Client(stack.enter_context(contextlib.closing(ZooKeeperProxy(server, code))).url, wait=10))


@pytest.mark.parametrize("code", [-5, -6])
def test_a_server_that_is_too_old_is_refused(client_with_error, code):
    """ZooKeeper 3.4.14 answers -5 to a transaction with a container."""
    assert_refused(client_with_error(code), "too old: quorlock needs ZooKeeper 3.5.3")


@pytest.mark.parametrize(("code", "cause"), [(-1, "a system error"), (-122, "a request timeout"), (-999, "does not know")])
def test_an_unexpected_error_code_is_explained(client_with_error, code, cause):
    assert f"{cause} (code {code}): check its log" in client_with_error(code).ping(30)[0].error


def test_the_port_of_another_service_is_reported_with_advice(connect, stack):
    class HttpServer(TcpServer):
        def serve(self, client):
            client.sendall(client.recv(99) and b"HTTP/1.1 400 Bad Request")

    http = stack.enter_context(contextlib.closing(HttpServer()))
    assert "check the port" in connect(f"zookeeper://{HOST}:{http.port}").ping(30)[0].error


@pytest.mark.slow
def test_local_sessions_without_upgrading_are_reported_with_advice(stack, start_server):
    ensemble = start_server("localSessionsEnabled=true", members=2)
    leader, advice = ensemble.leader(), "localSessionsUpgradingEnabled=true"
    assert_refused(stack.enter_context(quorlock.Client(url_of_members(ensemble, leader), wait=20)), advice)
    on_follower = stack.enter_context(quorlock.Client(url_of_members(ensemble, 1 - leader)))

    def failure():
        with pytest.raises(quorlock.UnavailableError) as error:
            on_follower.try_acquire("job")
        return str(error.value)

    eventually(lambda: advice in failure())


@pytest.mark.slow
def test_a_full_quota_is_refused_and_held_locks_survive(start_server, stack):
    server = start_server("enforceQuota=true")
    client = stack.enter_context(quorlock.Client(server.url, wait=20))
    lease, quota = client.acquire("held"), f"/zookeeper/quota{server.CHROOT}"
    with server.admin() as nodes:
        for path in ("/zookeeper/quota/apps", quota, f"{quota}/zookeeper_limits", f"{quota}/zookeeper_stats"):
            nodes.create(path, ["world:anyone:r"])
        nodes.set(f"{quota}/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1")
    assert_refused(client, "quota .* is exceeded: raise it with setquota")
    assert lease.extend() > 0 and lease.release()
