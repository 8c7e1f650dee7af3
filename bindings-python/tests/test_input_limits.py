"""An endless iterable is refused, and an error message quotes at most one line of an input."""

import itertools
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from quorlock import Client, InvalidArgumentError


def endless(prefix: str = "") -> Iterator[str]:
    return (f"{prefix}{number}" for number in itertools.count())


def test_an_endless_iterable_is_refused(client: Client) -> None:
    atomic = client.atomic()
    calls: list[tuple[str, Callable[[], object]]] = [
        ("names", lambda: client.lock_all(endless())),
        ("urls", lambda: Client(endless("memory://"))),
        ("keys", lambda: atomic.transaction(endless(), print)),
        ("keys", lambda: atomic.fenced_update(endless(), 1, "return 1")),
        ("args", lambda: atomic.fenced_update("a", 1, "return 1", itertools.repeat(b""))),
    ]
    for parameter, call in calls:
        with pytest.raises(InvalidArgumentError, match=f"^{parameter} = more than"):
            call()


def test_an_error_message_truncates_a_huge_input(client: Client) -> None:
    huge: Any = "x" * 100_000
    calls: list[Callable[[], object]] = [
        lambda: client.lock("a", label=huge),
        lambda: client.lock("a", ttl=huge),
        lambda: client.run_once("a", keep=1, busy=huge),
        lambda: client.atomic().transaction("a", huge),
    ]
    for call in calls:
        with pytest.raises(InvalidArgumentError) as refused:
            call()
        assert len(str(refused.value)) < 400


def test_oversized_text_is_refused_by_its_length(client: Client) -> None:
    huge = "x" * 50_000_000
    calls: list[tuple[str, Callable[[], object]]] = [
        ("label = .*: must be at most 256 bytes", lambda: client.lock("a", label=huge)),
        ("label = .*: must be at most 256 bytes", lambda: Client("memory://", label=huge)),
        ("prefix = .*: must be at most 1024 bytes", lambda: Client("memory://", prefix=huge)),
        ("prefix = .*: must be at most 1024 bytes", lambda: client.names(huge)),
        # Copies of these lists would not fit in memory.
        ("names = .*: must be at most 1024 bytes", lambda: client.lock_all([huge] * 1000)),
        ("keys = .*: must be at most 64 KiB", lambda: client.atomic().eval([huge] * 100_000, "return 1")),
    ]
    for message, call in calls:
        with pytest.raises(InvalidArgumentError, match=f"^{message}"):
            call()
