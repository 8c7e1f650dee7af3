"""Permissions, wrong passwords and rotating users on the SQL backends. The conformance scenarios cover plain rotation."""

import contextlib
import socket
import time

import pytest
import quorlock
from databases import HOST, PASSWORD, free_port
from programs import eventually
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


@pytest.fixture(params=["down", "frozen"])
def with_bad_standby(request, server, backend, stack):
    """A URL without a password, whose second host refuses connections or never answers."""
    port = free_port() if request.param == "down" else stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1]
    return f"{backend}://app@{HOST}:{server.port},{HOST}:{port}/shop"


@pytest.mark.slow
@on_backends("postgresql")
def test_a_corrected_password_file_ends_the_backoff_beside_a_bad_standby(server, with_bad_standby, connect_with_defaults, tmp_path):
    (file := tmp_path / "password").write_text("s3cret\n")
    client, log_start = connect_with_defaults(with_bad_standby, password_file=file), len(server.log())

    def acquire():
        with contextlib.suppress(quorlock.ServerRefusedError, quorlock.UnavailableError):
            return client.acquire("job", wait=0.5)

    # The third refusal starts a backoff of 18 s.
    eventually(lambda: not acquire() and server.log()[log_start:].count("password authentication failed") == 3)
    file.write_text(f"{PASSWORD}\n")
    corrected = time.monotonic()
    assert eventually(acquire).release() and time.monotonic() - corrected < 9


@pytest.mark.slow
@on_backends("postgresql")
def test_a_lease_survives_a_brief_refusal_beside_a_bad_standby(server, with_bad_standby, connect_with_defaults, stack):
    lease = connect_with_defaults(with_bad_standby, password=PASSWORD).acquire("job", ttl=12)
    stack.callback(server.sql, "ALTER USER app LOGIN")
    server.sql("ALTER USER app NOLOGIN")
    log_start = len(server.log())
    server.cut()
    eventually(lambda: "not permitted to log in" in server.log()[log_start:])
    server.sql("ALTER USER app LOGIN")
    deadline = time.monotonic() + lease.remaining
    eventually(lambda: not lease.held or time.monotonic() + lease.remaining > deadline + 1)
    assert lease.held and lease.release()


@pytest.mark.slow
@on_backends("mysql")
def test_a_bad_standby_does_not_hide_a_wrong_password(with_bad_standby, connect_with_defaults):
    client = connect_with_defaults(with_bad_standby, password="s3cret")
    with pytest.raises(quorlock.QuorlockError, match="Access denied"):
        client.try_acquire("job")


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
