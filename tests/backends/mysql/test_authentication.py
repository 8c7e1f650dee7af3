"""MariaDB's authentication plugins and account states, and password rotation."""

import shutil

import pytest
import quorlock
from shared_fixtures import on_backends
from stores import PROGRAMS

from ..helpers import assert_refused

pytestmark = on_backends("mysql")


@pytest.mark.slow
def test_each_kind_of_account_logs_in_or_is_refused_with_advice(start_server, connect, certificates):
    shutil.copy(PROGRAMS / "lib/mysql/plugin/auth_ed25519.so", certificates)
    server = start_server(f"--plugin-dir={certificates}", "--plugin-load-add=auth_ed25519")
    server.sql(
        "CREATE USER signs IDENTIFIED VIA ed25519 USING PASSWORD('s3cret'); CREATE USER expired IDENTIFIED BY 's3cret' PASSWORD EXPIRE;"
        "CREATE USER locked IDENTIFIED BY 's3cret' ACCOUNT LOCK; CREATE USER open;"
        "CREATE USER single IDENTIFIED BY 's3cret' WITH MAX_USER_CONNECTIONS 1; GRANT ALL ON shop.* TO signs, expired, locked, open, single"
    )
    for user, password in [("signs", "s3cret"), ("open", "")]:
        assert connect(server.url_of(user, password)).acquire("job").release()
    assert_refused(connect(server.url_of("signs", "wrong")), "Access denied")
    assert_refused(connect(server.url_of("expired", "s3cret")), "has expired")
    assert_refused(connect(server.url_of("locked", "s3cret")), "ACCOUNT UNLOCK")
    connect(server.url, server_timeout=1).acquire("job", ttl=2, renew=False)
    assert connect(server.url_of("single", "s3cret")).acquire("job").release(), "it waits without a second connection"


def test_waiters_try_a_rotated_password_only_once(server, connect, pool):
    server.sql("CREATE USER rotated IDENTIFIED BY 'old'; GRANT ALL ON shop.* TO rotated")
    client = connect(server.url_of("rotated", "old"))
    client.acquire("job")
    server.sql("ALTER USER rotated IDENTIFIED BY 'new'")
    before = server.log().count("Access denied for user 'rotated'")
    for waiter in [pool.submit(client.acquire, "job", wait=4) for _ in range(6)]:
        assert isinstance(waiter.exception(), quorlock.LockBusyError)
    assert server.log().count("Access denied for user 'rotated'") - before == 1
