"""Logging in to PostgreSQL, etcd and MySQL: users and permissions, TLS, and the schema's versions."""

import contextlib
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest
import quorlock
from bed import ROOT
from databases import PASSWORD, free_port, program
from programs import eventually
from store_support import KEY, does_everything, on
from stores import PROGRAMS

GRANTS = "GRANT USAGE ON SCHEMA quorlock TO {0}; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO {0}"
VERSION = {
    "postgresql": "SELECT coalesce(right(obj_description('quorlock.places'::regclass), 1), '1')",
    "mysql": "SELECT COALESCE(MAX(value), 1) FROM quorlock WHERE name = ''",
}


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def uninstall(store, kind, stack):
    """Removes the schema now, when it is called, and after the test."""

    def uninstall():
        store.sql("DROP SCHEMA IF EXISTS quorlock CASCADE" if kind == "postgresql" else "DROP TABLE IF EXISTS quorlock")

    uninstall()
    stack.callback(uninstall)
    return uninstall


@pytest.fixture(scope="module")
def certificates():
    """A CA, a certificate for 127.0.0.1, one for another host, and one as MySQL generates it; each with NAME.key."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        signed = "-CA ca -CAkey ca.key -addext basicConstraints=critical,CA:FALSE"
        for name, options in {
            "ca": "-subj /CN=ca",
            "other_ca": "-subj /CN=other",
            "local": f"-subj /CN=db {signed} -addext subjectAltName=IP:127.0.0.1",
            "elsewhere": f"-subj /CN=elsewhere {signed}",
            "generated": f"-subj /CN=MySQL_Server_8.4.0_Auto_Generated_Server_Certificate {signed}",
        }.items():
            request = f"openssl req -x509 -newkey rsa:2048 -nodes -out {name} -keyout {name}.key {options}"
            subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
            if os.geteuid() == 0:
                shutil.chown(f"{folder}/{name}.key", "nobody")
        yield Path(folder)


def is_refused(client, advice):
    with pytest.raises(quorlock.ServerRefusedError, match=advice) as refused:
        client.acquire("job")
    assert "s3cret" not in str(refused.value) and PASSWORD not in str(refused.value)


@on("postgresql", "mysql")
def test_the_permissions_that_the_manual_names(store, url, uninstall, connect, queue, pool, kind):
    made, granted = {
        "postgresql": ("CREATE USER worker PASSWORD 'p/w'", "USAGE ON SCHEMA"),
        "mysql": ("CREATE USER worker IDENTIFIED BY 'p/w'; GRANT SHOW VIEW ON shop.* TO worker", "SELECT, INSERT, UPDATE, DELETE ON"),
    }[kind]
    store.sql(made)
    as_worker = store.url_of("worker", "p%2Fw")
    for wrong, advice in [(as_worker, f"GRANT {granted}"), (store.url_of("app", "s3cret"), "password"), (url + "x", "database")]:
        is_refused(connect(wrong), advice)
    assert [answer.error for (answer,) in pool.map(lambda client: client.ping(30), [connect() for _ in range(6)])] == [None] * 6
    is_refused(connect(as_worker), f"GRANT {granted}")
    store.sql(f"GRANT {granted} quorlock TO worker")
    if kind == "postgresql":
        # As far as whoever may read all data gets.
        with pytest.raises(quorlock.ServerRefusedError, match="permission denied for function.*GRANT EXECUTE"):
            connect(as_worker).break_lock("job")
        store.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO worker")
    does_everything(connect(as_worker), queue)


@on("postgresql")
def test_a_schema_that_was_made_beforehand(store, uninstall, connect):
    store.sql("CREATE SCHEMA quorlock; GRANT ALL ON SCHEMA quorlock TO app")
    assert connect().acquire("job").release()
    uninstall()
    store.sql("CREATE SCHEMA quorlock AUTHORIZATION app")
    assert connect(store.url_of("admin")).acquire("job").release()
    assert store.sql("SELECT DISTINCT proowner::regrole FROM pg_proc WHERE pronamespace = 'quorlock'::regnamespace") == "app"
    uninstall()
    store.sql("CREATE USER stranger; CREATE SCHEMA quorlock AUTHORIZATION stranger; GRANT ALL ON SCHEMA quorlock TO app")
    is_refused(connect(), "belongs to the user stranger.*quorlock ping")


@on("postgresql")
def test_the_owner_can_dump_what_an_administrator_installed(store, url, uninstall, connect, start):
    assert connect(store.url_of("admin")).ping(30)[0].error is None
    store.sql(GRANTS.format("app"))
    with connect().lock("job"):
        assert "COPY quorlock.places" in start(program("pg_dump"), url).ends().out


@on("postgresql")
def test_the_first_schema_is_used_and_upgraded(store, uninstall, connect, pool):
    first = (ROOT / "tests/format2/postgresql.sql").read_text()
    store.sql(f"SET check_function_bodies = off; {first}; {GRANTS.format('app')}")
    token = "0" * 73
    store.sql(f"SET ROLE app; SELECT quorlock.take('{KEY}', '{token}', {2**32}, {2**32}, 600000000, 'old', NULL, 1000000)")
    client = connect()
    assert client.inspect("job").holder.label == "old" and client.acquire("other").release()
    assert store.sql(VERSION["postgresql"]) == "1", "app may not upgrade"
    signatures = "SELECT proname, pg_get_function_arguments(oid), prorettype, proacl FROM pg_proc WHERE pronamespace = 'quorlock'::regnamespace"
    before = set(store.sql(signatures).splitlines())
    owners = [connect(store.url_of("admin")) for _ in range(4)]
    assert list(pool.map(lambda owner: owner.try_acquire("job"), owners)) == [None] * 4
    assert store.sql(VERSION["postgresql"]) == "3"
    assert before <= set(store.sql(signatures).splitlines())
    assert store.sql(f"SET ROLE app; SELECT quorlock.release('{KEY}', '{token}', 0, 1000000)") == "t"
    assert client.acquire("job", wait=0).release()


@on("mysql")
def test_the_first_table_is_used_and_upgraded(store, uninstall, connect):
    store.sql((ROOT / "tests/format2/mysql.sql").read_text())
    client = connect()
    assert client.try_acquire("job") is None and client.inspect("job").holder.label == "old"
    assert store.sql(VERSION["mysql"]) == "2"


@on("postgresql", "mysql")
def test_a_newer_schema_is_left_alone(store, uninstall, connect, kind):
    connect().ping(30)
    assert store.sql(VERSION[kind]) == {"postgresql": "3", "mysql": "2"}[kind]
    newer = "COMMENT ON TABLE quorlock.places IS 'quorlock schema version 9'"
    store.sql(newer if kind == "postgresql" else "UPDATE quorlock SET value = '9' WHERE name = ''")
    assert connect().acquire("job").release()
    assert store.sql(VERSION[kind]) == "9"


@on("postgresql", "mysql")
def test_a_wrong_password_is_tried_rarely(store, connect, kind):
    """Also while the URL's other host is down."""

    def attempts():
        if kind == "postgresql":
            return store.log().count("password authentication failed")
        return int(store.sql("SHOW GLOBAL STATUS LIKE 'Access_denied_errors'").split()[1])

    before, began = attempts(), time.monotonic()
    client = connect(store.url_of("app", "s3cret").replace("/shop", f",127.0.0.1:{free_port()}/shop"))
    while time.monotonic() - began < 1.5:
        is_refused(client, "password.*connection refused")
    assert 1 <= attempts() - before <= (1 if time.monotonic() - began < 2 else 3)


@on("postgresql")
def test_a_lease_outlasts_a_short_refusal(store, connect, stack):
    """The usual backoff would put the fourth login 26 s after the first."""
    lease, refused = connect(server_timeout=1).acquire("job", ttl=20), "is not permitted to log in"
    before = store.log().count(refused)
    stack.callback(store.sql, "ALTER USER app LOGIN")
    store.sql("ALTER USER app NOLOGIN")
    store.cut()
    while store.log().count(refused) < before + 3:
        with contextlib.suppress(quorlock.UnavailableError, quorlock.ServerRefusedError):
            lease.extend()
        time.sleep(0.05)
    store.sql("ALTER USER app LOGIN")
    eventually(lease.extend)


@on("mysql")
def test_waiters_try_a_rotated_password_once(store, connect, pool):
    store.sql("CREATE USER rotated IDENTIFIED BY 'old'; GRANT ALL ON shop.* TO rotated")
    client = connect(store.url_of("rotated", "old"))
    client.acquire("job")
    store.sql("ALTER USER rotated IDENTIFIED BY 'new'")
    before = store.log().count("Access denied for user 'rotated'")
    for waiter in [pool.submit(client.acquire, "job", wait=4) for _ in range(6)]:
        assert isinstance(waiter.exception(), quorlock.LockBusyError)
    assert store.log().count("Access denied for user 'rotated'") - before == 1


@on("mysql")
def test_kinds_of_accounts(own_store, connect, certificates):
    shutil.copy(PROGRAMS / "lib/mysql/plugin/auth_ed25519.so", certificates)
    store = own_store(f"--plugin-dir={certificates}", "--plugin-load-add=auth_ed25519")
    store.sql(
        "CREATE USER signs IDENTIFIED VIA ed25519 USING PASSWORD('s3cret'); CREATE USER expired IDENTIFIED BY 's3cret' PASSWORD EXPIRE;"
        "CREATE USER locked IDENTIFIED BY 's3cret' ACCOUNT LOCK; CREATE USER open;"
        "CREATE USER single IDENTIFIED BY 's3cret' WITH MAX_USER_CONNECTIONS 1; GRANT ALL ON shop.* TO signs, expired, locked, open, single"
    )
    for user, password in [("signs", "s3cret"), ("open", "")]:
        assert connect(store.url_of(user, password)).acquire("job").release()
    is_refused(connect(store.url_of("signs", "wrong")), "Access denied")
    is_refused(connect(store.url_of("expired", "s3cret")), "has expired")
    is_refused(connect(store.url_of("locked", "s3cret")), "ACCOUNT UNLOCK")
    connect(store.url, server_timeout=1).acquire("job", ttl=2, renew=False)
    assert connect(store.url_of("single", "s3cret")).acquire("job").release(), "it waits without a second connection"


@on("mysql")
def test_the_command_line_disconnects_properly(store, start):
    aborted = "SHOW GLOBAL STATUS LIKE 'Aborted_clients'"
    eventually(lambda: not store.sql("SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = 'app'"))
    before = store.sql(aborted)
    start("quorlock", "run", "job", "--", "true").ends()
    eventually(lambda: not store.sql("SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = 'app'"))
    assert store.sql(aborted) == before


@on("etcd")
def test_a_lock_outlasts_turning_authentication_on(own_store, connect):
    etcd = own_store("--bcrypt-cost=4")
    for step in ["user add root:r", "user add app:s3cret", "role add locks", "role grant-permission locks readwrite lock: --prefix"]:
        etcd.ctl(*step.split())
    etcd.ctl("user", "grant-role", "app", "locks")
    lease = connect(etcd.url.replace("//", "//app:s3cret@")).acquire("job")
    etcd.ctl("auth", "enable")
    lease.extend()
    assert lease.release()
    is_refused(connect(etcd.url), "USER:PASSWORD")


def with_certificate(own_store, kind, folder, name):
    certificate, key = folder / name, folder / f"{name}.key"
    options = {
        "postgresql": ["--ssl=on", f"--ssl_cert_file={certificate}", f"--ssl_key_file={key}"],
        "mysql": [f"--ssl-cert={certificate}", f"--ssl-key={key}", f"--ssl-ca={folder}/ca"],
        "etcd": [f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={folder}/ca", "--client-cert-auth"],
    }
    return own_store(*options[kind])


@on("postgresql", "etcd", "mysql")
def test_required_tls(kind, store, own_store, connect, certificates):
    secure, ca = with_certificate(own_store, kind, certificates, "local"), certificates / "ca"
    identity = {"client_cert": certificates / "local", "client_key": certificates / "local.key"}
    url = f"etcds://{secure.with_tls}" if kind == "etcd" else f"{secure.url}?sslmode=require"
    if kind == "mysql":
        secure.sql("ALTER USER app REQUIRE X509")
    assert connect(url, ca_file=ca, **identity).acquire("job").release()
    is_refused(connect(url), "certificate")
    assert connect(url, tls_verify=False, **identity).acquire("job").release()
    is_refused(connect(url, ca_file=certificates / "other_ca"), "certificate")
    is_refused(connect(f"{store.url}?sslmode=require"), "does not offer TLS")
    if kind == "etcd":
        is_refused(connect(url, ca_file=ca), "client_cert")
        is_refused(connect(f"etcd://{secure.with_tls}"), "write etcds://")
    else:
        assert connect(f"{url}&sslrootcert={ca}&sslcert={certificates}/local&sslkey={certificates}/local.key").acquire("job").release()
        is_refused(connect(store.url, ca_file=ca), "does not offer TLS")
        is_refused(connect(store.url, tls_verify=True), "does not offer TLS")
        with pytest.raises(quorlock.InvalidArgumentError, match="tls_verify = false: contradicts the URL"):
            connect(f"{secure.url}?sslmode=verify-full", tls_verify=False)


@on("postgresql")
def test_every_sslmode_and_the_variables(store, own_store, connect, certificates, monkeypatch):
    secure = with_certificate(own_store, "postgresql", certificates, "elsewhere")

    def is_encrypted(url):
        with connect(url) as client, client.lock("job"):
            newest = "FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = 'app' ORDER BY backend_start DESC LIMIT 1"
            return secure.sql(f"SELECT ssl {newest}") == "t"

    def allow_only(connection_type):
        (secure.folder / "data/pg_hba.conf").write_text(f"host all admin all trust\n{connection_type} all app all scram-sha-256")
        loaded = secure.sql("SELECT pg_conf_load_time()")
        secure.sql("SELECT pg_reload_conf()")
        eventually(lambda: secure.sql("SELECT pg_conf_load_time()") != loaded)

    modes = {"": True, "sslmode=prefer": True, "sslmode=allow": False, "sslmode=disable": False}
    assert {mode: is_encrypted(f"{secure.url}?{mode}") for mode in modes} == modes
    for mode in ["require", "verify-ca", "verify-full"]:
        is_refused(connect(f"{secure.url}?sslmode={mode}", ca_file=certificates / "ca"), "is for elsewhere")
    is_refused(connect(f"{store.url}?channel_binding=require"), "does not offer TLS")
    allow_only("hostnossl")
    assert not is_encrypted(secure.url)
    allow_only("hostssl")
    assert is_encrypted(f"{secure.url}?sslmode=allow")
    is_refused(connect(f"{secure.url}?sslmode=disable"), "sslmode=require")

    variables = {"SSLMODE": "require", "SSLROOTCERT": certificates / "ca", "PASSWORD": PASSWORD, "PORT": secure.port, "USER": "app"}
    for name, value in variables.items():
        monkeypatch.setenv(f"PG{name}", str(value))
    client, without_tls = connect("host=elsewhere hostaddr=127.0.0.1 dbname=shop"), connect(store.url)
    monkeypatch.undo()
    assert client.acquire("job").release()
    is_refused(without_tls, "does not offer TLS")


@on("mysql")
def test_the_certificate_that_mysql_generates(own_store, connect, certificates):
    secure, ca = with_certificate(own_store, "mysql", certificates, "generated"), certificates / "ca"
    secure.sql("ALTER USER app REQUIRE SSL")
    for query, ca_file in [("", None), ("ssl-mode=REQUIRED", ca), ("ssl-mode=VERIFY_CA", ca), ("ssl=true", certificates / "generated")]:
        assert connect(f"{secure.url}?{query}", ca_file=ca_file).acquire("job").release()
    for mode, ca_file in [("REQUIRED", None), ("VERIFY_CA", certificates / "other_ca"), ("VERIFY_IDENTITY", ca)]:
        is_refused(connect(f"{secure.url}?ssl-mode={mode}", ca_file=ca_file), "certificate")
