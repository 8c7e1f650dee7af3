"""The ratio of two rates that were measured in the same rounds, with its confidence interval."""

import math
import random
from collections.abc import Sequence

RESAMPLES = 2000


def ratio(ours: Sequence[float], other: Sequence[float]) -> str:
    """Return the ratio of the means, and its 90% interval from resampling the rounds.

    A round's two rates stay together, because the machine's speed changes both alike. The same rates always give the same interval.
    """
    rounds = list(zip(ours, other, strict=True))
    if not any(other):
        return "-"
    if len(rounds) == 1:
        return f"{ratio_of_means(rounds):.2f}"
    low, high = interval(rounds)
    return f"{ratio_of_means(rounds):.2f} ({low:.2f} to {high:.2f})"


def is_clearly_below(ours: Sequence[float], other: Sequence[float], limit: float) -> bool:
    """Return whether the ratio's whole interval is below `limit`."""
    return interval(list(zip(ours, other, strict=True)))[1] < limit


def interval(rounds: Sequence[tuple[float, float]]) -> tuple[float, float]:
    generator = random.Random(0)
    samples = sorted(ratio_of_means(generator.choices(rounds, k=len(rounds))) for _ in range(RESAMPLES))
    tail = RESAMPLES // 20
    return samples[tail], samples[-tail - 1]


def ratio_of_means(rounds: Sequence[tuple[float, float]]) -> float:
    ours, other = map(sum, zip(*rounds, strict=True))
    return float(ours / other) if other else math.inf
