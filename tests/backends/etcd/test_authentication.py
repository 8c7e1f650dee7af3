"""etcd's users, tokens and passwords."""

import pytest
import quorlock
from shared_fixtures import on_backends

from ..helpers import assert_basic_operations_work, assert_refused

pytestmark = on_backends("etcd")


def test_a_lease_survives_the_expiry_of_its_auth_token(connect, start_server, pool):
    etcd = start_server("--auth-token-ttl=1", "--bcrypt-cost=4")
    etcd.add_users("s3cret")
    etcd.ctl("auth", "enable")
    as_app = etcd.url.replace("//", "//app:s3cret@")
    for wrong in [connect(etcd.url), connect(as_app.replace("s3cret", "x")), connect(as_app, prefix="other:")]:
        with pytest.raises(quorlock.ServerRefusedError):
            wrong.acquire("job")
    client = connect(as_app)
    with client.lock("other") as lease:
        assert not lease.wait_lost(3)
    assert_basic_operations_work(client, lambda client: pool.submit(client.acquire, "job"))


def test_a_lease_survives_enabling_authentication(start_server, connect):
    etcd = start_server("--bcrypt-cost=4")
    etcd.add_users("s3cret")
    lease = connect(etcd.url.replace("//", "//app:s3cret@")).acquire("job")
    etcd.ctl("auth", "enable")
    lease.extend()
    assert lease.release()
    assert_refused(connect(etcd.url), "USER:PASSWORD")


@pytest.mark.slow
def test_a_lease_survives_a_password_change(start_server, connect):
    etcd = start_server("--bcrypt-cost=4")
    etcd.add_users("0")
    etcd.ctl("auth", "enable")
    password = 0
    lease = connect(etcd.url, credentials=lambda: ("app", str(password))).acquire("job", ttl=60)
    for password in range(1, 4):
        for step in ["user delete app", f"user add app:{password}", "user grant-role app locks"]:
            etcd.ctl("--user=root:root", *step.split())
        assert lease.extend() > 0
    assert lease.release()
