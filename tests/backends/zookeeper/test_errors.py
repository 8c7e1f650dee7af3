"""A ZooKeeper server that cannot work is reported with the cause."""

import contextlib

import pytest
import quorlock
from programs import eventually
from store_support import on
from stores import ZooKeeper
from test_stores_logins import is_refused
from test_zookeeper import only
from zookeeper_proxy import Proxy

pytestmark = on("zookeeper")


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def answering(store, stack):
    """Returns a client whose server answers every request with this error code."""
    return lambda code: stack.enter_context(quorlock.Client(stack.enter_context(contextlib.closing(Proxy(store, code))).url, wait=10))


@pytest.mark.parametrize("code", [-5, -6])
def test_a_server_that_is_too_old_is_refused(answering, code):
    """ZooKeeper 3.4.14 answers -5 to a transaction with a container."""
    is_refused(answering(code), "too old: quorlock needs ZooKeeper 3.5.3")


@pytest.mark.parametrize(("code", "cause"), [(-1, "a system error"), (-122, "a request timeout"), (-999, "does not know")])
def test_an_unexpected_error_code_is_explained(answering, code, cause):
    assert f"{cause} (code {code}): check its log" in answering(code).ping(30)[0].error


def test_local_sessions_need_upgrading(stack, kind):
    ensemble = stack.enter_context(contextlib.closing(ZooKeeper("localSessionsEnabled=true", members=2)))
    leader, advice = ensemble.leader(), "localSessionsUpgradingEnabled=true"
    is_refused(stack.enter_context(quorlock.Client(only(ensemble, leader), wait=20)), advice)
    on_follower = stack.enter_context(quorlock.Client(only(ensemble, 1 - leader)))

    def failure():
        with pytest.raises(quorlock.UnavailableError) as error:
            on_follower.try_acquire("job")
        return str(error.value)

    eventually(lambda: advice in failure())


def test_a_full_quota_is_refused_and_held_locks_go_on(own_store, stack):
    server = own_store("enforceQuota=true")
    client = stack.enter_context(quorlock.Client(server.url, wait=20))
    lease, quota = client.acquire("held"), f"/zookeeper/quota{server.CHROOT}"
    with server.admin() as nodes:
        for path in ("/zookeeper/quota/apps", quota, f"{quota}/zookeeper_limits", f"{quota}/zookeeper_stats"):
            nodes.create(path, ["world:anyone:r"])
        nodes.set(f"{quota}/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1")
    is_refused(client, "quota .* is exceeded: raise it with setquota")
    assert lease.extend() > 0 and lease.release()
