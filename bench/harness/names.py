"""The names of the numbered tests. Result files and peers.json use the codes, and `--tests` accepts both."""
from collections.abc import Iterable, Iterator

NAMES = {
    "M1": "uncontended",
    "M2": "handoff",
    "M3": "quorum-faults",
    "M4": "quorum-handoff",
    "M5": "paused-holder",
    "M6": "server-restart",
    "M7": "cluster",
}
CODES = {name: code for code, name in NAMES.items()}


def code_of(test: str) -> str:
    """Return the code of a numbered test, given its name or code. Return any other test unchanged."""
    return CODES.get(test, test)


def label(test: str) -> str:
    """Return a test as the output shows it, such as `handoff (M2)`."""
    return f"{NAMES[test]} ({test})" if test in NAMES else test


def label_headings(code: str, lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines of a test's tables. If it is a numbered test, start each heading with its label."""
    for line in lines:
        yield f"### {label(code)}: {line.removeprefix('### ')}" if code in NAMES and line.startswith("### ") else line
