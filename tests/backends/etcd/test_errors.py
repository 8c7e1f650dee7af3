"""etcd servers that quorlock cannot rely on: old versions, a full quota, no leader, and malformed replies."""

import contextlib

import pytest
import quorlock
from databases import free_port
from programs import eventually
from shared_fixtures import on_backends

from .fake_server import EMPTY_RESPONSE, FakeEtcd, status_response

pytestmark = on_backends("etcd")

PERMISSION_DENIED, UNIMPLEMENTED, INTERNAL, DATA_LOSS = 7, 12, 13, 15


@pytest.fixture
def url():
    """These tests start their own servers, so the shared one need not run."""
    return "etcd://127.0.0.1:1"


@pytest.fixture
def connect(stack, backend):
    return lambda url: stack.enter_context(quorlock.Client(url))


@pytest.fixture
def fake(stack):
    return lambda *replies: stack.enter_context(contextlib.closing(FakeEtcd(*replies))).url


@pytest.fixture
def version_warnings(caplog, connect):
    def version_warnings():
        # Events are logged in order, so all earlier ones have arrived once this failure has.
        address = f"127.0.0.1:{free_port()}"
        connect(f"etcd://{address}").ping()
        eventually(lambda: address in caplog.text)
        return [record.getMessage() for record in caplog.records if "3.5.13" in record.getMessage() and record.levelname == "WARNING"]

    return version_warnings


@pytest.mark.parametrize(
    ("version", "warnings"),
    [(version, 1) for version in ("3.3.27", "3.4.30", "3.5.0-rc.1", "3.5.9", "3.5.12")]
    + [(version, 0) for version in ("3.4.31", "3.5.13", "3.6.0", "3.10.0", "")],
)
def test_versions_that_revoke_renewed_leases_get_a_warning(connect, fake, version_warnings, version, warnings):
    assert connect(fake(status_response(version))).ping(30)[0].error is None
    assert len(version_warnings()) == warnings


def test_a_server_that_hides_its_version_is_used(connect, fake, version_warnings):
    assert connect(fake(PERMISSION_DENIED)).ping(30)[0].error is None
    assert not version_warnings()


@pytest.mark.slow
@pytest.mark.parametrize("route", ["direct", "grpc-proxy"])
def test_a_user_with_the_documented_permissions_gets_the_version_warning_once(start_server, connect, grpc_proxy, version_warnings, route):
    etcd = start_server("--bcrypt-cost=4")
    address, version = etcd.hosts[0], etcd.ctl("endpoint", "status")[0]["Status"]["version"]
    etcd.add_users("s3cret")
    etcd.ctl("auth", "enable")
    if route == "grpc-proxy":
        address = grpc_proxy(etcd)
    client = connect(f"etcd://app:s3cret@{address}")
    client.acquire("job", wait=60).release()
    etcd.kill()
    etcd.ctl = lambda *_: None  # The health check of `start` has no password.
    etcd.start()
    client.acquire("other", wait=60).release()
    numbers = tuple(map(int, version.split(".")))
    is_affected = numbers < (3, 4, 31) or (3, 5) <= numbers < (3, 5, 13)
    assert [version in warning for warning in version_warnings()] == [True] * is_affected


@pytest.mark.parametrize("other", [EMPTY_RESPONSE, INTERNAL], ids=["answers", "fails"])
def test_a_server_without_range_comparisons_is_refused(connect, fake, other):
    with pytest.raises(quorlock.ServerRefusedError, match=r"etcd 3\.2\.32 is too old"):
        connect(fake(status_response("3.2.32"), other)).acquire("job", wait=20)


@pytest.mark.parametrize(("code", "cause"), [(UNIMPLEMENTED, "API v3"), (INTERNAL, "INTERNAL"), (DATA_LOSS, "etcdctl alarm list")])
def test_a_status_code_without_a_message_is_explained(connect, fake, code, cause):
    assert cause in connect(fake(code, code)).ping(30)[0].error


@pytest.mark.parametrize(
    "reply",
    [b"", EMPTY_RESPONSE + b"\x1a\x7f\x0a", EMPTY_RESPONSE + b"\x12\x00", b"\xff" * 20],
    ids=["no header", "truncated", "wrong type", "garbage"],
)
def test_a_malformed_reply_is_an_error(connect, fake, reply):
    assert "not valid etcd gRPC" in connect(fake(status_response("3.6.0"), reply)).ping(30)[0].error


@pytest.mark.slow
def test_a_full_quota_is_explained_and_held_locks_survive(start_server, connect):
    etcd = start_server("--quota-backend-bytes=2000000")
    client = connect(etcd.url)
    lease = client.acquire("held", ttl=120, renew=False)
    with pytest.raises(RuntimeError, match="space exceeded"):
        for _ in range(1000):
            etcd.ctl("put", "history", "x" * 100_000)
    with pytest.raises(quorlock.UnavailableError, match="space exceeded.*compact.*defrag.*alarm disarm"):
        client.try_acquire("job")
    # This TTL would need a new etcd lease.
    eventually(lambda: client.inspect("held").remaining < 118)
    assert lease.extend(119) > 100 and lease.release()
    etcd.ctl("compact", "--physical", str(etcd.ctl("get", "none")["header"]["revision"]))
    etcd.ctl("defrag")
    etcd.ctl("alarm", "disarm")
    assert client.acquire("job", wait=30).release()


@pytest.mark.slow
def test_a_cluster_without_a_leader_is_explained(start_server, connect):
    etcd = start_server(members=3)
    etcd.kill(1, 2)

    def is_explained():
        with pytest.raises(quorlock.UnavailableError) as failure:
            connect(f"etcd://{etcd.hosts[0]}").try_acquire("job")
        return "no leader: a majority of the etcd members" in str(failure.value)

    eventually(is_explained)
