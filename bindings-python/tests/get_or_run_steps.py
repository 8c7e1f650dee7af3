"""The scenario steps for `get_or_run` (tests/conformance/README.md)."""
# mypy: ignore-errors

import collections
import threading
from collections.abc import Callable
from typing import Any

import quorlock


class Failed(Exception):
    """The error of a `make` that fails."""


class GetOrRunSteps:
    def __init__(self, finish: Callable[[Any], Any]) -> None:
        self.finish = finish
        self.values, self.counts, self.mutex = {}, collections.Counter(), threading.Lock()

    def calls(self, name: str) -> str:
        return f"{self.counts[name, 'read']},{self.counts[name, 'make']}"

    def count(self, name, function):
        with self.mutex:
            self.counts[name, function] += 1

    def get_or_run(self, client: Any, name: str, make: str, after: str | None = None, ends: str | None = None, **options: Any) -> Any:
        def read():
            self.count(name, "read")
            return self.values.get(name)

        def end():
            if ends == "fails":
                raise Failed
            if ends is None:
                self.values[name] = make
            return make

        def make_blocking(_):
            self.count(name, "make")
            if after:
                client.acquire(after).release()
            return end()

        async def read_async():
            return read()

        async def make_async(_):
            self.count(name, "make")
            if after:
                await (await client.acquire(after)).release()
            return end()

        functions = (read_async, make_async) if isinstance(client, quorlock.AsyncClient) else (read, make_blocking)
        try:
            return self.finish(client.get_or_run(name, *functions, **options))
        except Failed:
            return "failed"
