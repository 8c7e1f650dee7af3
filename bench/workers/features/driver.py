"""The protocol of the Python feature workers (../../README.md). An exception in any call ends the worker."""
import asyncio
import itertools
import json
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

type Call = Callable[[], object]
type AsyncCall = Callable[[], Awaitable[object]]

TTL_S = 30
KEEP_S = 600
# Holders outlast the run without a renewal.
HOLDER_TTL_S = 3600
SERIAL = itertools.count()


class Setup(NamedTuple):
    feature: str
    port: int
    tasks: int
    key: str
    size: int
    names: int
    strict: int
    limit: int
    per_ms: int
    script: str

    def own_names(self, caller: int) -> list[str]:
        return [f"{self.key}/{caller}/{number}" for number in range(self.names)]

    def next_user(self) -> str:
        return f"{self.key}/{next(SERIAL) % self.size}"

    def next_job(self) -> str:
        return f"{self.key}/{next(SERIAL)}" if self.feature == "new-job" else self.key


def url(port: int) -> str:
    return f"redis://127.0.0.1:{port}"


def server_timeout() -> float | None:
    milliseconds = json.loads(sys.argv[1])["server_timeout_ms"]
    return milliseconds / 1000 if milliseconds else None


def check(succeeded: object) -> None:
    if not succeeded:
        raise RuntimeError("a call was refused, or returned a wrong result")


def reply(**fields: object) -> None:
    print(json.dumps(fields), flush=True)


def commands(info: str) -> Iterator[Setup | tuple[int, float]]:
    """Yield each command: a setup, or the least number of calls and the deadline."""
    reply(event="ready", info=f"{info}, Python {sys.version.split()[0]}")
    for line in sys.stdin:
        fields: dict[str, Any] = json.loads(line)
        yield Setup(**fields) if fields.pop("cmd") == "setup" else (fields["n"], time.monotonic() + fields["ms"] / 1000)


def serve(info: str, make_call: Callable[[Setup, int], Call]) -> None:
    def repeat(call: Call, least: int, deadline: float) -> int:
        count = 0
        while count < least or time.monotonic() < deadline:
            call()
            count += 1
        return count

    calls: list[Call] = []
    with ThreadPoolExecutor(max_workers=1000) as threads:
        for command in commands(info):
            if isinstance(command, Setup):
                calls = [make_call(command, caller) for caller in range(command.tasks)]
                reply()
            else:
                futures = [threads.submit(repeat, call, *command) for call in calls]
                reply(calls=sum(future.result() for future in futures))


async def serve_async(info: str, make_call: Callable[[Setup, int], AsyncCall]) -> None:
    async def repeat(call: AsyncCall, least: int, deadline: float) -> int:
        count = 0
        while count < least or time.monotonic() < deadline:
            await call()
            count += 1
        return count

    calls: list[AsyncCall] = []
    for command in commands(info):
        if isinstance(command, Setup):
            calls = [make_call(command, caller) for caller in range(command.tasks)]
            reply()
        else:
            reply(calls=sum(await asyncio.gather(*(repeat(call, *command) for call in calls))))
