"""Upgrading the table."""

from bed import ROOT
from shared_fixtures import on_backends

from ..helpers import SCHEMA_VERSION_QUERY

pytestmark = on_backends("mysql")


def test_table_version_1_is_used_and_upgraded(server, drop_schema, connect):
    server.sql((ROOT / "tests/compatibility/formats/2/mysql.sql").read_text())
    client = connect()
    assert client.try_acquire("job") is None and client.inspect("job").holder.label == "old"
    assert server.sql(SCHEMA_VERSION_QUERY["mysql"]) == "2"
