"""libpq's `sslmode` and environment variables."""

import pytest
from databases import PASSWORD
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import assert_refused, start_tls_server

pytestmark = on_backends("postgresql")


@pytest.mark.slow
def test_every_sslmode_and_pg_variable_is_honoured(server, start_server, connect, certificates, monkeypatch):
    secure = start_tls_server(start_server, "postgresql", certificates, "elsewhere")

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
        assert_refused(connect(f"{secure.url}?sslmode={mode}", ca_file=certificates / "ca"), "is for elsewhere")
    assert_refused(connect(f"{server.url}?channel_binding=require"), "does not offer TLS")
    allow_only("hostnossl")
    assert not is_encrypted(secure.url)
    allow_only("hostssl")
    assert is_encrypted(f"{secure.url}?sslmode=allow")
    assert_refused(connect(f"{secure.url}?sslmode=disable"), "sslmode=require")

    variables = {"SSLMODE": "require", "SSLROOTCERT": certificates / "ca", "PASSWORD": PASSWORD, "PORT": secure.port, "USER": "app"}
    for name, value in variables.items():
        monkeypatch.setenv(f"PG{name}", str(value))
    client, without_tls = connect("host=elsewhere hostaddr=127.0.0.1 dbname=shop"), connect(server.url)
    monkeypatch.undo()
    assert client.acquire("job").release()
    assert_refused(without_tls, "does not offer TLS")
