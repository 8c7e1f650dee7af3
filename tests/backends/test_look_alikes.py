"""`quorlock doctor` on servers that imitate a supported one. Real servers stand in for them, and name themselves as those products do.

The unit tests in each backend's checks.rs have the replies of further products.
"""

import contextlib
import re
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
import quorlock
from bed import Bed
from doctor import Report
from programs import Program
from protocol_proxy import Link, ProtocolProxy
from shared_fixtures import on_backends

Start = Callable[..., Program]


class Rewrites(ProtocolProxy):
    """Replaces `pattern` in replies. The replacement is padded with spaces, so that lengths stay valid."""

    def __init__(self, server: Any, pattern: bytes, replacement: bytes) -> None:
        self.pattern, self.replacement = pattern, replacement
        super().__init__(server)

    def on_reply(self, link: Link, message: bytes) -> None:
        link.client.sendall(re.sub(self.pattern, lambda found: self.replacement.ljust(len(found[0])), message))


class Dragonfly(Rewrites):
    """Like Dragonfly, it has no section `default`, and replies to that with an empty string."""

    def on_request(self, link: Link, message: bytes) -> None:
        link.server.sendall(message.replace(b"INFO\r\n$7\r\ndefault", b"INFO\r\n$7\r\nunknown"))


class OldGarnet(Rewrites):
    """Like Garnet up to 1.1.1, it replies to `INFO default` with an error."""

    def on_request(self, link: Link, message: bytes) -> None:
        link.server.sendall(message.replace(b"INFO\r\n$7\r\ndefault", b"TIME\r\n$7\r\ndefault"))


def version_findings(report: Report) -> list[tuple[str, str]]:
    return [(it["status"], it["detail"]) for it in report.findings if it["check"] == "version"]


def assert_unknown(start: Start, url: str, limit: str, *flags: str) -> None:
    """`version` names the limit, and fails only a strict run. Clients still get locks."""
    report = Report(start, "--url", url, *flags)
    [(status, detail)] = version_findings(report)
    assert status == "unknown" and limit in detail, report
    others = ",".join({"latency"} | report.checks("risk") | report.checks("unknown") - {"version"})
    doctor = ["quorlock", "doctor", "--url", url, "--accept", others, *flags]
    start(*doctor).exits(0)
    assert start(*doctor, "--strict").exits(1).err.endswith(",version\n")
    assert_grants(url, restart_guard=False if flags else None)


def assert_grants(url: str, restart_guard: bool | None = None) -> None:
    with quorlock.Client(url, server_timeout=3, wait=40, restart_guard=restart_guard) as client:
        assert client.acquire("job").release()


def assert_refuses(start: Start, url: str, cause: str) -> None:
    with quorlock.Client(url, server_timeout=3, wait=40) as client, pytest.raises(quorlock.ServerRefusedError, match=f"{cause}.*restart_guard"):
        client.acquire("job")
    assert cause in Report(start, "--url", url, can_grant=False).risk("test-lock")


def redis_server(url: str) -> SimpleNamespace:
    return SimpleNamespace(url=url, port=int(url.rpartition(":")[2]))


BUILD_FIELDS = rb"redis_git_sha1:.*\n.*\nredis_build_id:\w+"


def test_dragonfly_is_unknown(start: Start, url: str) -> None:
    with contextlib.closing(Dragonfly(redis_server(url), BUILD_FIELDS, b"dragonfly_version:df-v1.30.3")) as proxy:
        assert_unknown(start, proxy.url, "disable-atomicity")


def test_garnet_is_refused_and_unknown_without_the_restart_guard(start: Start, url: str) -> None:
    with contextlib.closing(OldGarnet(redis_server(url), BUILD_FIELDS, b"garnet_version:1.0.46\r\nserver_name:garnet")) as proxy:
        assert_refuses(start, proxy.url, "is Garnet")
        assert_unknown(start, proxy.url, "--lua-transaction-mode", "--restart-guard=false")


def test_an_active_replica_is_a_risk_that_fencing_does_not_cover(start: Start, url: str) -> None:
    with contextlib.closing(Rewrites(redis_server(url), rb"role:master\r\nconnected_slaves:0", b"role:active-replica")) as proxy:
        report = Report(start, "--url", proxy.url, "--restart-guard=false")
        assert "active replica" in report.risk("version")
        assert [it["fenced"] for it in report.findings if it["check"] == "version"] == [False]
        assert_refuses(start, proxy.url, "is an active replica")
        assert_grants(proxy.url, restart_guard=False)


def test_valkey_and_a_server_without_info_get_no_finding(start: Start, bed: Bed, url: str) -> None:
    with contextlib.closing(Rewrites(redis_server(url), BUILD_FIELDS, b"server_name:valkey\r\nvalkey_version:8.1.1")) as proxy:
        assert not version_findings(Report(start, "--url", proxy.url))
    assert not version_findings(Report(start, "--url", bed.server("--rename-command", "INFO", "")))


@on_backends("mysql")
def test_tidb_is_unknown_except_at_read_committed(start: Start, start_server: Callable[..., Any]) -> None:
    tidb = start_server("--version=8.0.11-TiDB-v8.5.5", "--transaction-isolation=REPEATABLE-READ")
    assert_unknown(start, tidb.url, "READ COMMITTED")
    tidb.sql("SET GLOBAL TRANSACTION ISOLATION LEVEL READ COMMITTED")
    assert not version_findings(Report(start, "--url", tidb.url))


@on_backends("postgresql")
def test_yugabytedb_is_refused_if_it_may_ignore_advisory_locks(start: Start, server: Any, stack: contextlib.ExitStack) -> None:
    setting = "SELECT CASE $1 WHEN 'yb_silence_advisory_locks_not_supported_error' THEN 'off' END"
    server.sql(f"CREATE SCHEMA yb AUTHORIZATION app; CREATE FUNCTION yb.current_setting(text, boolean) RETURNS text LANGUAGE sql AS $$ {setting} $$")
    stack.callback(server.sql, "DROP SCHEMA yb CASCADE")
    version = re.escape(server.sql("SHOW server_version").encode())
    with contextlib.closing(Rewrites(server, version, b"15.2-YB-2025.2.2.1-b0")) as proxy:
        with pytest.raises(quorlock.ServerRefusedError, match="yb_silence_advisory_locks_not_supported_error"):
            assert_grants(proxy.url)
        assert "YugabyteDB" in Report(start, "--url", proxy.url, can_grant=False).risk("reachable")
        assert_grants(f"{proxy.url}?options=-csearch_path%3Dyb%2Cpg_catalog")


@on_backends("postgresql")
def test_a_server_that_hides_its_version_is_still_examined(start: Start, start_server: Callable[..., Any]) -> None:
    server = start_server("-c", "fsync=off")
    server.sql("REVOKE EXECUTE ON FUNCTION pg_catalog.version() FROM PUBLIC")
    report = Report(start, "--url", server.url)
    assert "fsync is off" in report.risk("persistence")
    assert not report.checks("unknown") & {"replication", "connections"}
