"""The command line of features.py."""
import argparse
import fnmatch
from collections.abc import Callable, Iterable
from pathlib import Path

from .feature_cases import CASES, FREE_PERMITS
from .feature_languages import LANGUAGES

TARGET = Path(__file__).resolve().parents[2] / "target"


def names_from(known: Iterable[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        for pattern in text.split(","):
            if not fnmatch.filter(known, pattern):
                raise argparse.ArgumentTypeError(f"nothing matches {pattern!r}; choose from {', '.join(known)}")
        return [name for name in known if any(fnmatch.fnmatchcase(name, pattern) for pattern in text.split(","))]
    return parse


def number(text: str, least: int = 1) -> int:
    if not text.isdecimal() or int(text) < least:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of at least {least}")
    return int(text)


def callers(text: str) -> list[int]:
    counts = [number(word) for word in text.split(",")]
    if max(counts) > FREE_PERMITS:
        raise argparse.ArgumentTypeError(f"at most {FREE_PERMITS} callers are supported")
    return counts


def sizes(text: str) -> tuple[str, list[int]]:
    name, _, words = text.partition("=")
    sized = [name for name, case in CASES.items() if "{}" in case.title]
    if name not in sized:
        raise argparse.ArgumentTypeError(f"{name!r} is not a case with a size; choose from {', '.join(sized)}")
    return name, [number(word, least=0 if CASES[name].holders else 1) for word in words.split(",")]


def parse_options(description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    add = parser.add_argument
    add("--cache", type=Path, default=TARGET / "bench-cache", help="the prepared packages, which may be another commit's; nothing is built")
    add("--out", type=Path, help="the Markdown file to write (target/bench/features.md)")
    add("--languages", type=names_from(LANGUAGES), default="*", help=f"names or patterns, separated by commas: {', '.join(LANGUAGES)}")
    add("--cases", type=names_from(CASES), default="*", help=f"names or patterns, separated by commas: {', '.join(CASES)}")
    add("--sizes", type=sizes, nargs="+", action="extend", default=[], metavar="CASE=N,N", help="other sizes, such as multi-lock=7,150")
    add("--callers", type=callers, metavar="N,N", help="numbers of concurrent callers (1,32; for asyncio and Node.js also 256)")
    add("--rounds", type=number, default=6, help="rounds on loopback (6); half as many run with latency")
    add("--turn-ms", type=number, default=40, help="how long each side runs in a round (40)")
    add("--warm-up-ms", type=number, help="how long each side runs before each row; the default depends on the language")
    add("--no-latency", action="store_true", help="skip the rounds with 1 ms of latency")
    add("--quick", action="store_true", help="a smoke test: the first size of each case, 3 callers and one short round")
    add("--needs", action="store_true", help="print the steps that run.sh must prepare for these languages, and do nothing")
    options = parser.parse_args()
    options.sizes = {name: case.sizes[:1] if options.quick else case.sizes for name, case in CASES.items()} | dict(options.sizes)
    options.out = options.out or TARGET / ("bench/quick" if options.quick else "bench") / "features.md"
    if options.quick:
        options.callers, options.rounds, options.turn_ms, options.warm_up_ms = [3], 1, 1, 1
        options.sizes |= {"full-semaphore": [2], "semaphore": [5], "read-lock": [5], "rate-limit-users": [5], "strict-limit-users": [5]}
    return options
