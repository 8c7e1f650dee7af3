"""Rotating credentials on PostgreSQL, MySQL and etcd. The conformance scenarios cover plain rotation on the first two."""

import time

import pytest
from programs import eventually
from store_support import on


@pytest.fixture
def url(store):
    return store.url


@on("postgresql", "mysql")
def test_a_lease_outlives_its_dynamic_user(kind, store, connect, queue):
    """As in Vault, the old user loses its privileges while its session stays open."""
    create, revoke = {
        "postgresql": ("CREATE USER {0} PASSWORD 'pw' IN ROLE app", "REVOKE app FROM {0}; DROP USER {0}"),
        "mysql": (
            "CREATE USER {0} IDENTIFIED BY 'pw'; GRANT SELECT, INSERT, UPDATE, DELETE ON quorlock TO {0}; GRANT SHOW VIEW ON shop.* TO {0}",
            "REVOKE ALL PRIVILEGES, GRANT OPTION FROM {0}; DROP USER {0}",
        ),
    }[kind]
    assert connect().ping(30)[0].error is None
    users = ["dynamic0"]
    store.sql(create.format(users[0]))
    client = connect(f"{kind}://127.0.0.1:{store.port}/shop", credentials=lambda: (users[-1], "pw"))
    lease = client.acquire("job", ttl=60)
    for user in ("dynamic1", "dynamic2"):
        store.sql(create.format(user))
        users.append(user)
        store.sql(revoke.format(users[-2]))
        assert lease.extend() > 0
    waiter = queue(client)
    assert lease.release() and waiter.result().release()


@on("postgresql")
def test_a_new_password_ends_the_login_backoff(store, connect, tmp_path):
    file = tmp_path / "password"
    file.write_text("stale")
    store.sql("CREATE USER late PASSWORD 'fresh' IN ROLE app")
    client = connect(username="late", password_file=file)

    def failed_logins():
        assert "password authentication failed" in client.ping(30)[0].error
        return store.log().count('password authentication failed for user "late"')

    # The backoffs are 2 s, 6 s and 18 s.
    eventually(lambda: failed_logins() == 3)
    file.write_text("fresh")
    replaced = time.monotonic()
    eventually(lambda: client.ping(30)[0].error is None)
    assert time.monotonic() - replaced < 12


@on("etcd")
def test_a_lease_on_etcd_outlives_its_password(own_store, connect):
    etcd = own_store("--bcrypt-cost=4")
    for step in ["user add root:r", "user add app:0", "role add locks", "role grant-permission locks readwrite lock: --prefix"]:
        etcd.ctl(*step.split())
    etcd.ctl("user", "grant-role", "app", "locks")
    etcd.ctl("auth", "enable")
    password = 0
    lease = connect(etcd.url, credentials=lambda: ("app", str(password))).acquire("job", ttl=60)
    for password in range(1, 4):
        for step in ["user delete app", f"user add app:{password}", "user grant-role app locks"]:
            etcd.ctl("--user=root:r", *step.split())
        assert lease.extend() > 0
    assert lease.release()
