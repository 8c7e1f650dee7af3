"""Permissions, wrong passwords and rotating users on the SQL backends. The conformance scenarios cover plain rotation."""

import time

import pytest
import quorlock
from databases import free_port
from shared_fixtures import on_backends

from .helpers import assert_basic_operations_work, assert_refused


@on_backends("postgresql", "mysql")
def test_the_documented_permissions_are_necessary_and_sufficient(server, url, drop_schema, connect, enqueue, pool, backend):
    create_user, granted = {
        "postgresql": ("CREATE USER worker PASSWORD 'p/w'", "USAGE ON SCHEMA"),
        "mysql": ("CREATE USER worker IDENTIFIED BY 'p/w'; GRANT SHOW VIEW ON shop.* TO worker", "SELECT, INSERT, UPDATE, DELETE ON"),
    }[backend]
    server.sql(create_user)
    as_worker = server.url_of("worker", "p%2Fw")
    for wrong, advice in [(as_worker, f"GRANT {granted}"), (server.url_of("app", "s3cret"), "password"), (url + "x", "database")]:
        assert_refused(connect(wrong), advice)
    assert [answer.error for (answer,) in pool.map(lambda client: client.ping(30), [connect() for _ in range(6)])] == [None] * 6
    assert_refused(connect(as_worker), f"GRANT {granted}")
    server.sql(f"GRANT {granted} quorlock TO worker")
    if backend == "postgresql":
        # A user who may read all data gets this far, and no further.
        with pytest.raises(quorlock.ServerRefusedError, match="permission denied for function.*GRANT EXECUTE"):
            connect(as_worker).break_lock("job")
        server.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO worker")
    assert_basic_operations_work(connect(as_worker), enqueue)


@on_backends("postgresql", "mysql")
def test_a_wrong_password_is_retried_with_backoff(server, connect, backend):
    """The backoff must also apply while the URL's other host is down."""

    def attempts():
        if backend == "postgresql":
            return server.log().count("password authentication failed")
        return int(server.sql("SHOW GLOBAL STATUS LIKE 'Access_denied_errors'").split()[1])

    before, began = attempts(), time.monotonic()
    client = connect(server.url_of("app", "s3cret").replace("/shop", f",127.0.0.1:{free_port()}/shop"))
    while time.monotonic() - began < 1.5:
        assert_refused(client, "password.*connection refused")
    assert 1 <= attempts() - before <= (1 if time.monotonic() - began < 2 else 3)


@pytest.mark.slow
@on_backends("postgresql", "mysql")
def test_a_lease_survives_the_revocation_of_its_user(backend, server, connect, enqueue):
    """As in Vault, the old user loses its privileges while its session stays open."""
    create, revoke = {
        "postgresql": ("CREATE USER {0} PASSWORD 'pw' IN ROLE app", "REVOKE app FROM {0}; DROP USER {0}"),
        "mysql": (
            "CREATE USER {0} IDENTIFIED BY 'pw'; GRANT SELECT, INSERT, UPDATE, DELETE ON quorlock TO {0}; GRANT SHOW VIEW ON shop.* TO {0}",
            "REVOKE ALL PRIVILEGES, GRANT OPTION FROM {0}; DROP USER {0}",
        ),
    }[backend]
    assert connect().ping(30)[0].error is None
    users = ["dynamic0"]
    server.sql(create.format(users[0]))
    client = connect(f"{backend}://127.0.0.1:{server.port}/shop", credentials=lambda: (users[-1], "pw"))
    lease = client.acquire("job", ttl=60)
    for user in ("dynamic1", "dynamic2"):
        server.sql(create.format(user))
        users.append(user)
        server.sql(revoke.format(users[-2]))
        assert lease.extend() > 0
    waiter = enqueue(client)
    assert lease.release() and waiter.result().release()
