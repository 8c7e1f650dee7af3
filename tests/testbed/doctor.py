"""Runs `quorlock doctor` and reads its findings, and runs the application that its advice must not disturb."""

import json
import re
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from programs import Program, eventually

SLOW_CLOCK = """
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec -= 3600;
    return result;
}
"""
AN_HOUR_AHEAD = r"3[56]\d\d\.\d s ahead of this machine"
REPLICATION_CHECKS = {"replication", "min-replicas", "sentinels"}


def slow_clock(folder: Path) -> str:
    """Builds a library for LD_PRELOAD that sets the clock of a process back by an hour."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", folder / "clock.so"], input=SLOW_CLOCK, text=True, check=True)
    return str(folder / "clock.so")


def commands(fix: str) -> list[str]:
    """The commands that a fix tells the operator to run, in order."""
    return re.findall("`(.*?)`", fix)


class Application:
    """Writes the numbers from 0 up, one after the other and without retries, until its `with` block ends. Each write must succeed."""

    def __init__(self, write: Callable[[int], object]) -> None:
        self.written: list[int] = []
        self.error: Exception | None = None
        self.is_stopping = False
        self.thread = threading.Thread(target=self.run, args=[write], daemon=True)

    def run(self, write: Callable[[int], object]) -> None:
        try:
            while not self.is_stopping:
                write(len(self.written))
                self.written.append(len(self.written))
                time.sleep(0.005)
        except Exception as error:
            self.error = error

    def keeps_writing(self) -> None:
        """Waits for writes that begin after this call."""
        enough = len(self.written) + 3
        eventually(lambda: self.error or len(self.written) >= enough, lambda: "the application's write hangs")
        assert not self.error, self.error

    def __enter__(self) -> "Application":
        self.thread.start()
        self.keeps_writing()
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None:
                self.keeps_writing()
        finally:
            self.is_stopping = True
            self.thread.join(0 if kind else 60)
        assert kind or not (self.error or self.thread.is_alive()), self.error


class Report:
    """The findings of one run, whose exit status must agree with them. No advice on replication may have a command."""

    def __init__(self, start: Callable[..., Program], *flags: object, can_grant: bool = True, **env: str) -> None:
        # A loaded machine must not fail the latency check.
        generous = [f"{flag}=1m" for flag in ("--server-timeout", "--ttl") if not any(str(given).startswith(flag) for given in flags)]
        self.program = start("quorlock", "doctor", "--json", *generous, *flags, **env).exits(None)
        assert self.program.out, self.program
        self.findings: list[dict[str, Any]] = json.loads(self.program.out)
        fails = any(finding["status"] == "risk" and not finding["accepted"] for finding in self.findings)
        self.program.exits(int(fails) if can_grant else 69)
        assert all(bool(it["fix"] and it["cost"] and it["effect"]) == (it["status"] == "risk") and it["detail"] for it in self.findings)
        for finding in (it for it in self.findings if it["check"] in REPLICATION_CHECKS):
            # A check that could not connect repeats that error, which can quote a table or name our own command.
            is_repeated = any(it["check"] == "reachable" and it["status"] == "risk" and it["detail"] == finding["detail"] for it in self.findings)
            texts = ["" if is_repeated else finding["detail"], *(it["fix"] or "" for it in [finding, *finding["alternatives"]])]
            assert not re.search("`|SENTINEL RESET", " ".join(texts)), f"this advice has a command: {finding}"

    def __repr__(self) -> str:
        return "\n".join(f"{it['status']} {it['check']} {it['server']}: {it['detail']}" for it in self.findings)

    def checks(self, status: str) -> set[str]:
        return {finding["check"] for finding in self.findings if finding["status"] == status}

    def status(self, check: str) -> str | None:
        """The worst status of a check on any server."""
        return next((status for status in ("risk", "unknown", "ok") if check in self.checks(status)), None)

    def remedies(self, check: str) -> list[tuple[str, str]]:
        """Each fix of a check's risk, with its cost."""
        assert self.status(check) == "risk", self
        finding = next(it for it in self.findings if (it["check"], it["status"]) == (check, "risk"))
        return [(it["fix"], it["cost"]) for it in [finding, *finding["alternatives"]]]

    def risk(self, check: str) -> str:
        """The servers and details of a check that must have found a risk."""
        assert self.status(check) == "risk", self
        return "\n".join(f"{it['server']}: {it['detail']}" for it in self.findings if (it["check"], it["status"]) == (check, "risk"))
