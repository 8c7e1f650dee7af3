"""TLS options that PostgreSQL, etcd and MySQL share. Each backend's folder has the rest."""

import shutil
import subprocess

import pytest
import quorlock
from shared_fixtures import on_backends

from .helpers import assert_refused, start_tls_server


@pytest.mark.slow
@on_backends("postgresql", "etcd", "mysql")
def test_required_tls_verifies_certificates_and_never_falls_back(backend, server, start_server, connect, certificates):
    secure, ca = start_tls_server(start_server, backend, certificates, "local"), certificates / "ca"
    identity = {"client_cert": certificates / "local", "client_key": certificates / "local.key"}
    url = f"etcds://{secure.with_tls}" if backend == "etcd" else f"{secure.url}?sslmode=require"
    if backend == "mysql":
        secure.sql("ALTER USER app REQUIRE X509")
    assert connect(url, ca_file=ca, **identity).acquire("job").release()
    assert_refused(connect(url), "certificate")
    assert connect(url, tls_verify=False, **identity).acquire("job").release()
    assert_refused(connect(url, ca_file=certificates / "other_ca"), "certificate")
    assert_refused(connect(f"{server.url}?sslmode=require"), "does not offer TLS")
    if backend == "etcd":
        assert_refused(connect(url, ca_file=ca), "client_cert")
        assert_refused(connect(f"etcd://{secure.with_tls}"), "write etcds://")
    else:
        assert connect(f"{url}&sslrootcert={ca}&sslcert={certificates}/local&sslkey={certificates}/local.key").acquire("job").release()
        assert_refused(connect(server.url, ca_file=ca), "does not offer TLS")
        assert_refused(connect(server.url, tls_verify=True), "does not offer TLS")
        with pytest.raises(quorlock.InvalidArgumentError, match="tls_verify = false: contradicts the URL"):
            connect(f"{secure.url}?sslmode=verify-full", tls_verify=False)


@on_backends("postgresql", "mysql")
def test_a_failed_handshake_never_falls_back_to_plain_text(backend, start_server, connect, certificates):
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-521", "-nodes", "-keyout", certificates / f"{backend}521.key"]
    subprocess.run(["openssl", "req", "-x509", "-subj", "/CN=db", "-out", certificates / f"{backend}521", *key], check=True, capture_output=True)
    shutil.chown(key[-1], (certificates / "local.key").owner())
    server = start_tls_server(start_server, backend, certificates, f"{backend}521")
    assert_refused(connect(server.url), "sslmode=disable")
    assert connect(f"{server.url}?sslmode=disable").acquire("job").release()


@on_backends("postgresql", "etcd", "mysql")
def test_verification_without_tls_is_invalid(url, connect):
    with pytest.raises(quorlock.InvalidArgumentError, match="tls_verify = true: has no certificate"):
        connect(f"{url}?sslmode=disable", tls_verify=True)
