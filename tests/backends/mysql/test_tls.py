"""MySQL's `ssl-mode`."""

import pytest
from shared_fixtures import on_backends

from ..helpers import assert_refused, start_tls_server

pytestmark = on_backends("mysql")


@pytest.mark.slow
def test_the_auto_generated_certificate_works_unless_the_host_name_is_verified(start_server, connect, certificates):
    secure, ca = start_tls_server(start_server, "mysql", certificates, "generated"), certificates / "ca"
    secure.sql("ALTER USER app REQUIRE SSL")
    for query, ca_file in [("", None), ("ssl-mode=REQUIRED", ca), ("ssl-mode=VERIFY_CA", ca), ("ssl=true", certificates / "generated")]:
        assert connect(f"{secure.url}?{query}", ca_file=ca_file).acquire("job").release()
    for mode, ca_file in [("REQUIRED", None), ("VERIFY_CA", certificates / "other_ca"), ("VERIFY_IDENTITY", ca)]:
        assert_refused(connect(f"{secure.url}?ssl-mode={mode}", ca_file=ca_file), "certificate")
