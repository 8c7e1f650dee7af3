"""When `make bench-release` calls a case slower, from made-up rates."""

import importlib
from pathlib import Path

import pytest


@pytest.mark.parametrize(
    ("factors", "expected"),
    [
        ([0.88, 0.92, 0.90, 0.91, 0.89, 0.93], True),
        ([0.96, 0.97, 0.95, 0.96, 0.97, 0.96], False),
        # The mean is below the limit, but only because of one disturbed round.
        ([1.0, 1.01, 0.99, 0.5, 1.0, 1.02], False),
        ([1.2, 1.3, 1.1, 1.2, 1.3, 1.2], False),
    ],
)
def test_a_case_is_slower_only_if_its_whole_interval_is(monkeypatch, factors, expected):
    monkeypatch.syspath_prepend(Path(__file__).resolve().parents[2] / "bench")
    base = [1000, 1500, 700, 1100, 1900, 900]
    ours = [rate * factor for rate, factor in zip(base, factors, strict=True)]
    assert importlib.import_module("ratios").is_clearly_below(ours, base, 0.95) == expected
