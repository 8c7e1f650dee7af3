"""Compare the Java client with Redisson's lock on a primary with one replica and three sentinels. Both have their default options.

    python3 bench/replicated.py --cache FOLDER [--rounds N]

Both wait for the replica. The two JVMs take turns, and each ratio is the median of the rounds' own ratios.
"""

import argparse
import contextlib
import json
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/testbed"))

from bed import Bed

WORKERS = {"quorlock": ("ours-java", "Ours"), "redisson": ("peers-java", "Peers")}
CASES: dict[str, dict[str, int | bool]] = {
    "One thread": {"tasks": 1},
    "64 threads, a name each": {"tasks": 64},
    "16 threads, one name": {"tasks": 16, "shared": True},
}
WARM_UP_MS, ROUND_MS = 8000, 1000


@contextlib.contextmanager
def worker(cache: Path, peer: str, sentinels: list[int]) -> Iterator[subprocess.Popen[str]]:
    folder, main = cache / "env" / WORKERS[peer][0], WORKERS[peer][1]
    command = ["java", "-cp", f"{folder}/classes:{folder}/lib/*", main, json.dumps({"peer": peer, "ports": sentinels, "primary": "mymaster"})]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        assert process.stdout and json.loads(process.stdout.readline())["event"] == "ready"
        yield process


def rate(process: subprocess.Popen[str], key: str, case: str, duration_ms: int) -> float:
    """Return the pairs of acquire and release per second."""
    assert process.stdin and process.stdout
    command = {"cmd": "pairs", "n": 10**9, "key": key, "ttl_ms": 30_000, "max_ms": duration_ms, **CASES[case]}
    print(json.dumps(command), file=process.stdin, flush=True)
    reply = json.loads(process.stdout.readline())
    if reply["errors"]:
        sys.exit(f"{key}, {case}: {reply['errors'][0]}")
    return float(len(reply["lat_us"]) / reply["wall_us"] * 1e6)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cache", type=Path, required=True)
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        url = stack.enter_context(contextlib.closing(Bed())).ask("sentinels", 3)
        sentinels = [int(host.rpartition(":")[2]) for host in url.split("/")[2].split(",")]
        workers = {peer: stack.enter_context(worker(options.cache, peer, sentinels)) for peer in WORKERS}
        print("| Pairs per second | quorlock | Redisson | Ratio | Lowest and highest ratio |\n|---|---|---|---|---|")
        for case in CASES:
            for peer, process in workers.items():
                rate(process, peer, case, WARM_UP_MS)
            rounds = [[rate(process, peer, case, ROUND_MS) for peer, process in workers.items()] for _ in range(options.rounds)]
            ours, theirs = (statistics.median(rates) for rates in zip(*rounds, strict=True))
            ratios = [own / other for own, other in rounds]
            print(f"| {case} | {ours:,.0f} | {theirs:,.0f} | {statistics.median(ratios):.2f} | {min(ratios):.2f} to {max(ratios):.2f} |", flush=True)


if __name__ == "__main__":
    main()
