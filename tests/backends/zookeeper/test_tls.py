"""`zookeepers://` and client certificates."""

import pytest
from databases import HOST, free_port
from shared_fixtures import on_backends

from ..helpers import assert_refused

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]


def test_required_tls_verifies_certificates_and_never_falls_back(start_server, connect, certificates, tmp_path):
    (tmp_path / "server.pem").write_text((certificates / "local.key").read_text() + (certificates / "local").read_text())
    port, ca = free_port(), certificates / "ca"
    secure = start_server(
        f"secureClientPort={port}",
        f"secureClientPortAddress={HOST}",
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
        f"ssl.keyStore.location={tmp_path}/server.pem",
        f"ssl.trustStore.location={ca}",
        "ssl.trustStore.type=PEM",
    )
    plain_url = secure.url.replace(f":{secure.port}/", f":{port}/")
    url, identity = plain_url.replace("://", "s://"), {"client_cert": certificates / "local", "client_key": certificates / "local.key"}
    assert connect(url, ca_file=ca, **identity).acquire("job").release()
    assert_refused(connect(url, ca_file=certificates / "other_ca", **identity), "certificate")
    assert_refused(connect(url, ca_file=ca), "client_cert")
    assert_refused(connect(plain_url), "write zookeepers://")
    assert_refused(connect(secure.url.replace("://", "s://"), ca_file=ca), "does not offer TLS")
