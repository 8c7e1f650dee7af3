"""The Markdown table of features.py."""
from collections.abc import Callable, Sequence

from ratios import ratio

from .feature_worker import Turn, is_warm

type Rounds = Sequence[Sequence[Turn]]
"""quorlock's turns, and the peer's."""

HEADER = """\
A ratio is the peer's time per call divided by quorlock's, so quorlock is faster above 1. Its 90% interval is in parentheses.
Processor time is that of the client and the server together. The last four columns are its parts, in µs per call.
† marks a JVM that was still compiling, and so probably slower than it will be.

| Language | Case | Peer | Callers | Wall time | Processor time | Wall time, 1 ms latency | Our client | Our server | Peer's client | Peer's server |
|---|---|---|---|---|---|---|---|---|---|---|"""


def compare(rounds: Rounds, seconds: Callable[[Turn], float]) -> str:
    ours, theirs = ([turn.calls / seconds(turn) for turn in turns] for turns in rounds)
    return ratio(ours, theirs)


def microseconds(turns: Sequence[Turn]) -> list[str]:
    """Return the client's and the server's processor time per call."""
    calls, _, client_s, server_s, _ = map(sum, zip(*turns, strict=True))
    return [f"{client_s / calls * 1e6:,.1f}{'' if is_warm(*turns) else ' †'}", f"{server_s / calls * 1e6:,.1f}"]


def row(labels: Sequence[str], loopback: Rounds, delayed: Rounds | None) -> str:
    cells = [
        *labels,
        compare(loopback, lambda turn: turn.wall_s),
        compare(loopback, lambda turn: turn.client_s + turn.server_s),
        compare(delayed, lambda turn: turn.wall_s) if delayed else "-",
        *(cell for turns in loopback for cell in microseconds(turns)),
    ]
    return f"| {' | '.join(cells)} |"
