"""`quorlock doctor` behind PgBouncer."""

from collections.abc import Callable

import pytest
from doctor import Report
from programs import Program
from shared_fixtures import on_backends

pytestmark = on_backends("postgresql")


@pytest.mark.parametrize(("mode", "fifo"), [("session", "ok"), pytest.param("transaction", "risk", marks=pytest.mark.slow)])
def test_only_session_mode_keeps_fifo_order(start: Callable[..., Program], pgbouncer: Callable[[str, int], str], mode: str, fifo: str) -> None:
    report = Report(start, "--url", pgbouncer(mode, 4))
    assert (report.status("fifo"), report.checks("unknown")) == (fifo, set()), report
