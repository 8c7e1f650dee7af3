"""The time limit of each test in a run without arguments."""
import math
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from .options import TIME_LIMITED, TIME_LIMITS
from .results import path, save

_test, _deadline = "", math.inf


def start_clock(test: str) -> None:
    global _test, _deadline
    _test, _deadline = test, time.monotonic() + TIME_LIMITS[test] if TIME_LIMITED else math.inf
    Path(path("harness", f"skipped.{test}")).unlink(missing_ok=True)


def until_time_limit[T](runs: Iterable[T]) -> Iterator[T]:
    """Yield the runs until the current test has used up its time, and record it if any were skipped."""
    for run in runs:
        if time.monotonic() > _deadline:
            save("harness", f"skipped.{_test}", {})
            return
        yield run
