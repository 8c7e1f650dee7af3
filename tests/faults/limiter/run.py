"""Eight processes in four languages hammer one rate limit. By the server's clock never more is admitted than the limit
allows, and at least 95 % of it; each decision is one command. Those who wait are served in turn, so they have like
shares, and `take` gets what nobody waits for.

    run.py FOLDER [--seconds 20]      FOLDER is where tests/faults/workers.sh has built the workers

Half of the workers call `take` again and again, the others wait in `acquire`. A worker says `ready`, begins when it is
sent a line, and tells at its end how many were admitted and how many decisions it has asked for by `take`. How often an
`acquire` asks depends on the others, so commands are counted first, while nobody waits.
"""

import argparse
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
LIMIT, BURST = 200, 40
"""A second, and at once: no process of a loaded machine stands still for so long that tokens are lost meanwhile."""
LEAST = 0.95


class Testbed:
    def __init__(self) -> None:
        pipe = subprocess.PIPE
        path = str(ROOT / "target/ci/quorlock-testbed")
        self._process = subprocess.Popen([path], stdin=pipe, stdout=pipe, text=True, bufsize=1)

    def ask(self, line: str) -> str:
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(line + "\n")
        status, _, answer = self._process.stdout.readline().rstrip("\n").partition(" ")
        assert status == "ok", f"{line}: {answer}"
        return answer

    def now(self) -> float:
        """By the server's clock."""
        seconds, us = self.ask("cmd 0 TIME").strip("[]").replace('"', "").split(",")
        return int(seconds) + int(us) / 1e6

    def scripts(self) -> int:
        """How many commands have called a script by its hash, or repeated such a call with the script's text.

        Other EVALs do not count, because a new connection records the server's grace period with one, in the background.
        """
        lines = self.ask("cmd 0 INFO commandstats").replace("\\r\\n", "\n").replace("\\n", "\n").splitlines()
        line = next(line for line in lines if line.startswith("cmdstat_evalsha:"))
        counts = dict(field.split("=") for field in line.partition(":")[2].split(","))
        return int(counts["calls"]) + int(counts["failed_calls"])


@dataclass
class Hammered:
    admitted: dict[str, int]
    """By worker."""
    decisions: int
    """Asked for by `take`."""
    commands: int
    took: float
    """In seconds, by the server's clock."""


def hammer(bed: Testbed, programs: dict[str, list[str]], modes: list[str], seconds: int) -> Hammered:
    """Lets a worker in each language and mode loose on a limit that nobody has used yet."""
    bed.ask("reset")
    url = bed.ask("servers 1")
    pipe = subprocess.PIPE
    workers = {}
    for language, command in programs.items():
        for mode in modes:
            arguments = [*command, url, mode, str(seconds), str(LIMIT), str(BURST)]
            workers[f"{language} {mode}"] = subprocess.Popen(arguments, stdin=pipe, stdout=pipe, text=True, bufsize=1)
    for who, worker in workers.items():
        assert worker.stdout and worker.stdout.readline() == "ready\n", who
    commands, began = bed.scripts(), bed.now()
    for worker in workers.values():
        assert worker.stdin
        worker.stdin.write("go\n")
    told = {}
    for who, worker in workers.items():
        output, _ = worker.communicate(timeout=seconds + 60)
        assert worker.returncode == 0, who
        told[who] = [int(number) for number in output.split()]
    admitted = {who: admitted for who, (admitted, _) in told.items()}
    decisions = sum(decisions for _, decisions in told.values())
    return Hammered(admitted, decisions, bed.scripts() - commands, bed.now() - began)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    parser.add_argument("--seconds", type=int, default=20)
    given = parser.parse_args()
    programs = {
        "python": [str(given.folder / "python/bin/python"), str(HERE / "worker.py")],
        "node": ["node", str(given.folder / "node/limiter.mjs")],
        "c": [str(given.folder / "limiter-c")],
        "rust": [str(ROOT / "target/ci/quorlock-limiter")],
    }
    bed = Testbed()
    counted = hammer(bed, programs, ["take"], 1)
    print(f"limiter: {counted.decisions} decisions by take, {counted.commands} commands")
    run = hammer(bed, programs, ["take", "acquire"], given.seconds)
    admitted, most, least = sum(run.admitted.values()), BURST + LIMIT * run.took, LEAST * LIMIT * given.seconds
    print(f"limiter: {admitted} admitted in {run.took:.2f} s, {least:.0f} to {most:.0f} expected:",
          ", ".join(f"{who} {admitted}" for who, admitted in run.admitted.items()))
    waited = [admitted for who, admitted in run.admitted.items() if who.endswith("acquire")]
    checks = {
        "one command a decision": counted.commands == counted.decisions > 0,
        "never more than the limit allows": admitted <= most,
        f"at least {LEAST:.0%} of it": admitted >= least,
        "those who wait have like shares": max(waited) < 2 * min(waited),
    }
    for what, holds in checks.items():
        print(f"ok limiter: {what}" if holds else f"limiter: FAILED: {what}")
    sys.exit(not all(checks.values()))


main()
