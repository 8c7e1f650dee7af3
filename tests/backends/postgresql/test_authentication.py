"""The backoff between refused logins."""

import contextlib
import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

pytestmark = on_backends("postgresql")


@pytest.mark.slow
def test_a_lease_survives_a_short_login_refusal(server, connect, stack):
    """The usual backoff would put the fourth login 26 s after the first."""
    lease, refused = connect(server_timeout=1).acquire("job", ttl=20), "is not permitted to log in"
    before = server.log().count(refused)
    stack.callback(server.sql, "ALTER USER app LOGIN")
    server.sql("ALTER USER app NOLOGIN")
    server.cut()
    while server.log().count(refused) < before + 3:
        with contextlib.suppress(quorlock.UnavailableError, quorlock.ServerRefusedError):
            lease.extend()
        time.sleep(0.05)
    server.sql("ALTER USER app LOGIN")
    eventually(lease.extend)


@pytest.mark.slow
def test_a_new_password_ends_the_login_backoff(server, connect, tmp_path):
    file = tmp_path / "password"
    file.write_text("stale")
    server.sql("CREATE USER late PASSWORD 'fresh' IN ROLE app")
    client = connect(username="late", password_file=file)

    def failed_logins():
        assert "password authentication failed" in client.ping(30)[0].error
        return server.log().count('password authentication failed for user "late"')

    # The backoffs are 2 s, 6 s and 18 s.
    eventually(lambda: failed_logins() == 3)
    file.write_text("fresh")
    replaced = time.monotonic()
    eventually(lambda: client.ping(30)[0].error is None)
    assert time.monotonic() - replaced < 12
