"""What the library needs from Windows: names, paths, the certificate store, the clock, Ctrl-C and asyncio's event loops."""

import asyncio
import ctypes
import socket
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from bed import Bed, until
from programs import PYTHON, QUORLOCK, WORK, Start

import quorlock


def test_localhost_resolves_and_the_holder_has_the_host_name(url: str) -> None:
    with quorlock.Client(url.replace("127.0.0.1", "localhost"), server_timeout=5) as client, client.lock("a"):
        assert client.inspect("a").holder.host == socket.gethostname()


def test_a_lease_counts_down_in_real_time(url: str) -> None:
    with quorlock.Client(url, server_timeout=5) as client, client.lock("a") as lease:
        times = [time.perf_counter(), lease.remaining, time.perf_counter()]
        time.sleep(0.2)
        later = [time.perf_counter(), lease.remaining, time.perf_counter()]
        assert later[0] - times[2] - 0.002 <= times[1] - later[1] <= later[2] - times[0] + 0.002


def test_unix_sockets_are_refused() -> None:
    with pytest.raises(quorlock.InvalidArgumentError, match="(?i)unix"):
        quorlock.Client("unix:///tmp/redis.sock")


def test_files_with_windows_paths_and_line_ends_are_read(start: Start, bed: Bed, tmp_path: Path) -> None:
    folder = tmp_path / "größe 1"
    folder.mkdir()
    (folder / "url").write_bytes(f"\ufeff{bed.server('--requirepass', 'secret')}\r\n".encode())
    (folder / "password").write_bytes(b"secret\r\n")
    assert start(QUORLOCK, "ping", "--url-file", folder / "url", "--password-file", folder / "password").ends()[0] == 0


def test_the_files_of_libpq_are_in_appdata(start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    bed = Bed("postgresql")
    request.addfinalizer(bed.close)
    parts = urlsplit(bed.servers(1)[0])
    monkeypatch.setenv("APPDATA", str(tmp_path))
    (folder := tmp_path / "postgresql").mkdir()
    (folder / ".pg_service.conf").write_text(f"[db]\nhost={parts.hostname}\nport={parts.port}\nuser={parts.username}\ndbname={parts.path[1:]}\n")
    assert "password" in start(QUORLOCK, "ping", "--url", "postgresql://?service=db").ends()[1]
    (folder / "pgpass.conf").write_text(f"*:*:*:*:{parts.password}\n")
    assert start(QUORLOCK, "ping", "--url", "postgresql://?service=db").ends()[0] == 0


def test_tls_trusts_the_certificate_store(start: Start, bed: Bed, monkeypatch: pytest.MonkeyPatch) -> None:
    assert hasattr(ctypes.windll.ntdll, "wine_get_version"), "this test adds a CA, which only Wine's throwaway store may get"
    for variable in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(variable, raising=False)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    server = WORK.as_posix().removeprefix("Z:") + "/server"
    bed.server("--tls-port", port, "--tls-cert-file", f"{server}.pem", "--tls-key-file", f"{server}.key", "--tls-auth-clients", "no")
    ping = (QUORLOCK, "ping", "--url", f"rediss://localhost:{port}")
    assert "certificate" in start(*ping).ends()[1]
    assert start(*ping, "--ca-file", WORK / "ca.pem").ends()[0] == 0
    authority = ssl.PEM_cert_to_DER_cert((WORK / "ca.pem").read_text())
    assert ctypes.windll.crypt32.CertAddEncodedCertificateToSystemStoreW("ROOT", authority, len(authority))
    assert start(*ping).ends()[0] == 0


def test_ctrl_c_cancels_a_blocking_wait(start: Start, bed: Bed, url: str) -> None:
    with quorlock.Client(url, server_timeout=5) as client, client.lock("a"):
        waiter = start(*PYTHON, f"import quorlock; quorlock.Client({url!r}, server_timeout=5).acquire('a')")
        until(lambda: bed.cmd(0, "ZCARD", "lock:{a}:queue"), 30)
        waiter.press_ctrl_c()
        assert "KeyboardInterrupt" in waiter.ends()[2]
        assert not bed.cmd(0, "ZCARD", "lock:{a}:queue")


@pytest.mark.parametrize("new_loop", [asyncio.ProactorEventLoop, asyncio.SelectorEventLoop])
def test_both_event_loops_are_woken(url: str, new_loop: Callable[[], asyncio.AbstractEventLoop]) -> None:
    async def contend() -> list[int]:
        async with quorlock.AsyncClient(url, server_timeout=5) as client:

            async def take() -> int:
                async with client.lock("a") as lease:
                    return lease.fence

            return await asyncio.gather(*(take() for _ in range(20)))

    # The second loop must work after the first one and its client are closed.
    for _ in range(2):
        with asyncio.Runner(loop_factory=new_loop) as runner:
            assert len(set(runner.run(contend()))) == 20
