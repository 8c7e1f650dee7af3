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
    generator = random.Random(0)
    samples = sorted(ratio_of_means(generator.choices(rounds, k=len(rounds))) for _ in range(RESAMPLES))
    tail = RESAMPLES // 20
    return f"{ratio_of_means(rounds):.2f} ({samples[tail]:.2f} to {samples[-tail - 1]:.2f})"


def ratio_of_means(rounds: Sequence[tuple[float, float]]) -> float:
    ours, other = map(sum, zip(*rounds, strict=True))
    return float(ours / other) if other else math.inf
