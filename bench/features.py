"""Time each feature beside the fastest peer of its language, and print a Markdown table. See "Features" in README.md."""

import json
import signal
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from harness.feature_cases import CASES, MAX_NAMES_IN_USE, Case, Setup
from harness.feature_languages import LANGUAGES, Language
from harness.feature_options import parse_options
from harness.feature_table import HEADER, Rounds, row
from harness.feature_worker import REPLY_TIMEOUT_S, FeatureWorker, Turn
from harness.servers import Server, free_base_port
from proxy import with_latency

BENCH = Path(__file__).resolve().parent
# When a turn ends, a polling peer's last waiters still sleep. Longer turns make that a small part.
CONTENDED_TURN_FACTOR = 6
# If single calls outlast the turns, a row stops after this many rounds.
LEAST_ROUNDS = 3
# The most warm-up turns that a JVM gets. Its first feature also compiles the code that all features share.
FIRST_WARM_UPS, FEATURE_WARM_UPS, ROW_WARM_UPS = 15, 2, 4


class Side(NamedTuple):
    worker: FeatureWorker
    setup: Setup


class Comparison:
    """The server, the proxy and the workers of one language."""

    def __init__(self, stack: ExitStack, language: Language, options: Namespace) -> None:
        self.stack, self.language, self.options = stack, language, options
        self.server = Server(free_base_port(), stack.enter_context(tempfile.TemporaryDirectory(prefix="lockbench")))
        stack.callback(self.server.kill)
        self.server.start()
        assert self.server.p
        self.server_pid: int = self.server.p.pid
        self.delayed_port = stack.enter_context(with_latency(self.server.port))
        self.workers: dict[str, FeatureWorker] = {}

    def worker(self, role: str) -> FeatureWorker:
        """Return the worker `ours`, `theirs` or `plain`. Each has its own process, and so its own processor time."""
        if role not in self.workers:
            words = self.language.theirs if role == "theirs" else self.language.ours
            # A smoke test must not fail because a busy machine stood still.
            config = {"ports": [self.server.port], "server_timeout_ms": 5000 if self.options.quick else None}
            command = [*(word.format(CACHE=self.options.cache.resolve(), BENCH=BENCH) for word in words), json.dumps(config)]
            try:
                self.workers[role] = FeatureWorker(self.stack, command, self.server_pid)
            except (FileNotFoundError, SystemExit) as error:
                sys.exit(f"{error}; was {self.options.cache} prepared with bench/run.sh --prepare {self.language.needs}?")
        return self.workers[role]

    def sides(self, name: str, size: int) -> list[Side]:
        """Empty the server, and return quorlock's side and the other one, with any holders in place."""
        case, has_peer = CASES[name], name in self.language.peers
        ours = Side(self.worker("ours"), case.setup(size) | {"key": f"q/{name}{size}"})
        theirs = Side(self.worker("theirs" if has_peer else "plain"), (case if has_peer else CASES["lock"]).setup(size) | {"key": f"p/{name}{size}"})
        self.server.cmd("FLUSHALL")
        if case.holders and size:
            for worker, setup in [ours, theirs] if has_peer else [ours]:
                worker.set_up(setup | {"feature": case.holders, "port": self.server.port, "tasks": 1})
                worker.turn(0, least_calls=size)
        return [ours, theirs]

    def callers(self, case: Case, size: int) -> list[int]:
        """Return the numbers of callers that get a row."""
        names = int(case.setup(size).get("names", 0))
        usual = [count for count in self.language.callers if count == 1 or count * names <= MAX_NAMES_IN_USE]
        return [count for count in self.options.callers or usual if count > size or not case.is_contended]

    def compile(self, sides: list[Side], callers: list[int]) -> None:
        """Let a JIT compiler finish with each feature that is new to its worker. Many callers reach its thresholds sooner than one."""
        for worker, setup in sides:
            if self.language.jit_ms and not self.options.quick and setup["feature"] not in worker.compiled:
                worker.set_up(setup | {"port": self.server.port, "tasks": max([8, *callers])})
                worker.warm_up(self.language.jit_ms, FEATURE_WARM_UPS if worker.compiled else FIRST_WARM_UPS)
                worker.compiled.add(setup["feature"])

    def warm_up(self, sides: list[Side], callers: int, port: int, milliseconds: int) -> None:
        for worker, setup in sides:
            worker.set_up(setup | {"port": port, "tasks": callers})
            worker.warm_up(milliseconds, ROW_WARM_UPS)

    def rounds(self, sides: list[Side], case: Case, size: int, count: int) -> Rounds:
        """Time the sides in alternating turns, because a machine's speed changes within seconds."""
        turn_ms = self.options.turn_ms * (CONTENDED_TURN_FACTOR if case.is_contended else 1)
        turns: list[list[Turn]] = [[], []]
        for number in range(count):
            for side in (1, 0) if number % 2 else (0, 1):
                if case.needs_lead_in:
                    sides[side].worker.turn(size)
                turns[side].append(sides[side].worker.turn(turn_ms))
            if number + 1 >= LEAST_ROUNDS and sum(turn.wall_s for own in turns for turn in own) > 4 * count * turn_ms / 1000:
                break
        return turns

    def rows(self, name: str, size: int) -> Iterator[str]:
        case, options = CASES[name], self.options
        sides = self.sides(name, size)
        self.compile(sides, self.callers(case, size))
        for callers in self.callers(case, size):
            self.warm_up(sides, callers, self.server.port, options.warm_up_ms or self.language.warm_up_ms)
            loopback, delayed = self.rounds(sides, case, size, options.rounds), None
            if not options.no_latency:
                self.warm_up(sides, callers, self.delayed_port, options.turn_ms)
                delayed = self.rounds(sides, case, size, (options.rounds + 1) // 2)
            labels = [self.language.title, case.title.format(f"{size:,}"), self.language.peers.get(name, "our plain lock"), str(callers)]
            yield row(labels, loopback, delayed)


def report(options: Namespace) -> Iterator[str]:
    yield HEADER
    started, versions = time.monotonic(), []
    for language in map(LANGUAGES.__getitem__, options.languages):
        with ExitStack() as stack:
            comparison = Comparison(stack, language, options)
            for name in filter(language.has, options.cases):
                for size in options.sizes[name]:
                    try:
                        yield from comparison.rows(name, size)
                    except SystemExit as error:
                        sys.exit(f"{language.title}, {CASES[name].title.format(size)}: {error}")
            versions.append(f"- {language.title}: {'; '.join(dict.fromkeys(worker.info for worker in comparison.workers.values()))}")
    yield "\n".join(["", *versions, "", f"The run took {time.monotonic() - started:.0f} s."])


def main() -> None:
    options = parse_options(__doc__)
    if options.needs:
        print(*dict.fromkeys(need for name in options.languages for need in LANGUAGES[name].needs.split()))
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"a worker did not reply within {REPLY_TIMEOUT_S} s"))
    lines = []
    for line in report(options):
        print(line, flush=True)
        lines.append(line)
    options.out.parent.mkdir(parents=True, exist_ok=True)
    options.out.write_text("\n".join([*lines, ""]))


if __name__ == "__main__":
    main()
