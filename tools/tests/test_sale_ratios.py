"""The ratios that `make bench-sale` prints, from made-up rates."""

import importlib
import random
import re
from pathlib import Path

import pytest


@pytest.fixture
def sale(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).resolve().parents[2] / "bench")
    return importlib.import_module("sale")


@pytest.mark.parametrize(
    ("ours", "other", "expected"),
    [
        # The machine's speed changes both rates alike.
        ([40, 80, 160], [50, 100, 200], "0.80 (0.80 to 0.80)"),
        # The mean of the two ratios would be 1.75. A quarter of the samples have the first round twice, and a quarter the second.
        ([30, 50], [10, 100], "0.73 (0.50 to 3.00)"),
        # A sample's count of the first round is binomial: 0 in 35%, at most 2 in 93%, and at most 3 in 99%.
        ([200] + [100] * 9, [100] * 10, "1.10 (1.00 to 1.30)"),
        ([5, 5], [0, 10], "1.00 (0.50 to inf)"),
        ([5, 5], [0, 0], "-"),
        ([0, 0], [5, 5], "0.00 (0.00 to 0.00)"),
        ([3], [4], "0.75"),
    ],
)
def test_ratio_and_interval(sale, ours, other, expected):
    assert sale.ratio(ours, other) == expected


def test_about_nine_in_ten_intervals_contain_the_true_ratio(sale, monkeypatch):
    monkeypatch.setattr("ratios.RESAMPLES", 200)
    generator, hits = random.Random(1), 0
    for _ in range(200):
        ours, other = ([generator.gauss(mean, mean / 8) for _ in range(sale.FULL.rounds)] for mean in (80, 100))
        _, low, high = map(float, re.findall(r"[\d.]+", sale.ratio(ours, other)))
        hits += low <= 0.8 <= high
    assert 170 <= hits <= 190


def test_the_tables_and_the_ratios_come_from_the_same_rounds(sale, tmp_path, capsys):
    rates = dict.fromkeys(sale.VARIANTS, 10) | {"plain": 100, "fenced": 60, "overlapping": 120, "redisson": 80}
    buyers = [sale.Buyer(0, 1, "sold", 1), sale.Buyer(0, 1, "timeout", 1)]
    results = {
        (variant, load): [sale.Run(buyers, speed * rate if load == 400 else 50, [], 0, 0.5, 0) for speed in (0.5, 1, 1.5)]
        for variant, rate in rates.items()
        for load in (50, 400)
    }
    sale.report_loads(results, (50, 400), tmp_path / "sale.svg")
    printed = capsys.readouterr().out
    assert "| quorlock, fenced | 50 (50 to 50) | 60 (30 to 90) |" in printed
    assert "Ratios of sales in 3 rounds at 400 buyers per second" in printed
    assert "| Plain to Redisson's lock | Fenced to Redisson's lock | Early release to Redisson's lock | Fenced to plain |" in printed
    assert "| 1.25 (1.25 to 1.25) | 0.75 (0.75 to 0.75) | 1.50 (1.50 to 1.50) | 0.60 (0.60 to 0.60) |" in printed
