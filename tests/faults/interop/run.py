"""What one language holds, another waits for and takes over: each object of quorlock, from each language to the next.

    run.py FOLDER      FOLDER is where tests/faults/install.sh has installed the packages, and tests/faults/workers.sh has built the workers

A worker is asked a line and answers one. `lock all permit read write lead NAME` take (`all` names with commas, `permit` one of
two), `begin JOB` takes it or tells what the job gave, `finish TEXT` ends it, `leader NAME` tells the term, `export`, `adopt TEXT`, `fence` and
`release` are about what was taken last.
"""

import os
import selectors
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PATIENCE = 60.0


class Peer:
    def __init__(self, *command: str) -> None:
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, bufsize=1)

    def begin(self, line: str) -> None:
        assert self._process.stdin
        self._process.stdin.write(line + "\n")

    def waits(self) -> bool:
        """Whether there is no answer yet."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            return not selector.select(0)

    def answer(self) -> str:
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            assert selector.select(PATIENCE), "no answer"
        line = self._process.stdout.readline()
        assert line, "it has ended"
        return line.rstrip("\n")

    def ask(self, line: str) -> str:
        self.begin(line)
        return self.answer()

    def end(self) -> None:
        self._process.stdin.close()
        assert self._process.wait(PATIENCE) == 0


class Bed(Peer):
    def ask(self, line: str) -> str:
        status, _, answer = super().ask(line).partition(" ")
        assert status == "ok", f"{line}: {answer}"
        return answer

    def until_waiting(self, key: str, number: int) -> None:
        """Until so many stand in the queue of this key."""
        while self.ask(f"cmd 0 ZCARD {key}:queue") != str(number):
            pass


def waits_for(kind: str, side: str = ""):
    """The second takes what the first releases, with a larger fence."""

    def test(bed: Bed, first: Peer, second: Peer) -> None:
        assert first.ask(f"{kind} x") == "held"
        fence = int(first.ask("fence"))
        second.begin(f"{kind} x")
        bed.until_waiting("lock:{x}" + side, 1)
        assert second.waits()
        assert first.ask("release") == "true"
        assert second.answer() == "held"
        assert int(second.ask("fence")) > fence
        assert second.ask("release") == "true"

    return test


def leader(bed: Bed, first: Peer, second: Peer) -> None:
    waits_for("lead")(bed, first, second)
    assert second.ask("lead x") == "held"
    assert first.ask("leader x") == second.ask("fence")
    assert second.ask("release") == "true"
    assert first.ask("leader x") == "0"


def several(bed: Bed, first: Peer, second: Peer) -> None:
    assert first.ask("all a,x") == "held"
    second.begin("all x,b")
    bed.until_waiting("lock:{x}", 1)
    assert first.ask("release") == "true"
    assert second.answer() == "held"
    assert second.ask("release") == "true"


def permits(bed: Bed, first: Peer, second: Peer) -> None:
    assert first.ask("permit x") == second.ask("permit x") == "held"
    assert first.ask("fence") != second.ask("fence")
    assert first.ask("release") == second.ask("release") == "true"


def readers(bed: Bed, first: Peer, second: Peer) -> None:
    assert first.ask("read x") == second.ask("read x") == "held"
    assert first.ask("release") == "true"
    first.begin("write x")
    bed.until_waiting("lock:{x}:rw", 1)
    assert first.waits()
    assert second.ask("release") == "true"
    assert first.answer() == "held"
    assert first.ask("release") == "true"


def job(bed: Bed, first: Peer, second: Peer) -> None:
    assert first.ask("begin x") == "held"
    second.begin("begin x")
    bed.until_waiting("lock:{x}", 1)
    assert first.ask("finish zwölf") == "ok"
    assert second.answer() == first.ask("begin x") == "done zwölf"


def given_away(bed: Bed, first: Peer, second: Peer) -> None:
    assert first.ask("lock x") == "held"
    fence = first.ask("fence")
    assert second.ask("adopt " + first.ask("export")) == "held"
    assert second.ask("fence") == fence
    assert second.ask("release") == "true"


TESTS = {
    "a lock": waits_for("lock"),
    "writing": waits_for("write", ":rw"),
    "a leader": leader,
    "several locks": several,
    "permits": permits,
    "readers": readers,
    "a job": job,
    "a lease given away": given_away,
}


def main() -> None:
    folder = Path(sys.argv[1])
    programs = {
        "python": [str(folder / "python/bin/python"), str(HERE / "worker.py")],
        "c": [str(folder / "interop-c")],
        "rust": [str(ROOT / "target/ci/quorlock-interop")],
        "node": ["node", str(folder / "node/interop.mjs")],
    }
    os.environ["PYTHONUTF8"] = "1"
    bed = Bed(str(ROOT / "target/ci/quorlock-testbed"))
    url = bed.ask("servers 1")
    peers = {language: Peer(*command, url) for language, command in programs.items()}
    languages = list(peers)
    for name, test in TESTS.items():
        for i, language in enumerate(languages):
            successor = languages[(i + 1) % len(languages)]
            bed.ask("flush 0")
            test(bed, peers[language], peers[successor])
            print(f"ok interop: {name}, from {language} to {successor}")
    for peer in [*peers.values(), bed]:
        peer.end()


main()
