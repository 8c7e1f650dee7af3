"""The steps of an actor that are atomic updates, and its gate for fences (tests/conformance/README.md)."""

import inspect
import re
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from typing import Any, NamedTuple

from bed import Bed

import quorlock


class Committed(NamedTuple):
    """What a transaction read, and its attempts."""

    read: str
    attempts: int


class OwnError(Exception):
    """What a transaction's body may raise."""


class AtomicSteps:
    def __init__(self, bed: Bed, asynchronous: bool, finish: Callable[[Any], Any]) -> None:
        self.bed, self.asynchronous, self.finish = bed, asynchronous, finish
        self.gates: dict[str, quorlock.FenceGate] = {}

    def call(self, actor: str, atomic: Any, verb: str, words: list[str]) -> Any:
        return getattr(self, verb)(actor if verb == "gate" else atomic, *words)

    def cas(self, atomic: Any, key: str, expected: str, new: str, *rest: str) -> bool:
        done: bool = self.finish(atomic.compare_and_set(key, value(expected), value(new), **options(rest)))
        return done

    def decrement(self, atomic: Any, key: str, n: str, *rest: str) -> str | None:
        return text(self.finish(atomic.decrement_if_at_least(key, int(n), **options(rest))))

    def increment(self, atomic: Any, key: str, n: str, ceiling: str, *rest: str) -> str | None:
        return text(self.finish(atomic.increment_if_at_most(key, int(n), int(ceiling), **options(rest))))

    def transfer(self, atomic: Any, source: str, target: str, amount: str) -> str | None:
        moved = self.finish(atomic.transfer(source, target, int(amount)))
        return moved and f"{moved.source},{moved.target}"

    def transaction(self, atomic: Any, keys: str, *parts: str) -> Any:
        chosen = [part for part in parts if part.startswith(("max_attempts=", "wait="))]

        async def body(tx: Any) -> Committed:
            read = []
            for name, _, what in (part.partition("=") for part in parts):
                if name == "get":
                    read.append(shown(await settled(tx.get(what))))
                elif name == "read":
                    read.append(shown(await settled(tx.read(*command(what)))))
                elif name == "queue":
                    tx.queue(*command(what))
                elif name == "do" or (name == "once" and tx.attempt == 1):
                    self.testbed(what)
                elif name == "fail":
                    raise OwnError(what)
            return Committed(",".join(read) if read else "ok", tx.attempt)

        body_ = body if self.asynchronous else lambda tx: complete(body(tx))
        try:
            return self.finish(atomic.transaction(keys.split(","), body_, **options(chosen)))
        except OwnError:
            return "failed"

    def replace(self, atomic: Any, key: str, kind: str, *items: str) -> str:
        chosen = [item for item in items[:1] if item.startswith("ttl=")]
        pairs = kind in ("hash", "sorted_set")

        def flat() -> Iterator[bytes]:
            for item in items[len(chosen) :]:
                if item.startswith("items="):
                    first, last = item.removeprefix("items=").split("..")
                    for n in range(int(first), int(last) + 1):
                        yield from [str(n).encode()] * (2 if pairs else 1)
                elif item.startswith("do="):
                    self.testbed(item.removeprefix("do="))
                else:
                    yield raw(item)

        content: Iterator[Any] = flat()
        if pairs:
            content = zip(content, content, strict=True)
        if kind == "sorted_set":
            content = ((member, float(score)) for member, score in content)
        return str(self.finish(atomic.replace(key, kind, content, **options(chosen))))

    def eval(self, atomic: Any, keys: str, script: str, *args: str) -> str:
        return shown(self.finish(atomic.eval(keys.split(","), script, [raw(arg) for arg in args])))

    def fenced_get(self, atomic: Any, key: str, fence: str) -> str:
        return shown(self.finish(atomic.fenced_get(key, int(fence))))

    def fenced_set(self, atomic: Any, key: str, new: str, fence: str, *rest: str) -> str:
        self.finish(atomic.fenced_set(key, raw(new), int(fence), **options(rest)))
        return "ok"

    def fenced_update(self, atomic: Any, keys: str, fence: str, script: str, *args: str) -> str:
        update = atomic.fenced_update(keys.split(","), int(fence), script, [raw(arg) for arg in args])
        return shown(self.finish(update))

    def gate(self, actor: str, resource: str, fence: str, *rest: str) -> str:
        if actor not in self.gates:
            self.gates[actor] = quorlock.FenceGate(**options(rest))
        self.gates[actor].admit(resource, int(fence))
        return "ok"

    def testbed(self, step: str) -> None:
        answer = self.bed.raw(step)
        assert answer.startswith("ok"), f"{step}: {answer}"


async def settled(result: Any) -> Any:
    return await result if isinstance(result, Awaitable) else result


def complete(coroutine: Coroutine[Any, Any, Committed]) -> Committed:
    """What the coroutine returns, which waits for nothing."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value  # type: ignore[no-any-return]
    raise AssertionError(f"{inspect.getcoroutinestate(coroutine)}: it waits")


def options(given: list[str] | tuple[str, ...]) -> dict[str, Any]:
    pairs = (word.partition("=") for word in given)
    return {key: int(n) / 1000 if key in ("ttl", "wait") else int(n) for key, _, n in pairs}


def value(word: str) -> bytes | None:
    return None if word == "none" else raw(word)


def raw(word: str) -> bytes:
    r"""The bytes of a word, in which `\xHH` is one."""
    return re.sub(rb"\\x([0-9a-f]{2})", lambda match: bytes([int(match[1], 16)]), word.encode())


def command(words: str) -> list[bytes]:
    return [raw(word) for word in words.split()]


def text(number: int | None) -> str | None:
    return None if number is None else str(number)


def shown(reply: Any) -> str:
    """A reply as the expectations write it."""
    if reply is None:
        return "none"
    if isinstance(reply, int):
        return f":{reply}"
    if isinstance(reply, bytes):
        return "".join(chr(b) if 0x21 <= b <= 0x7E and b != 0x5C else f"\\x{b:02x}" for b in reply)
    return f"[{','.join(shown(item) for item in reply)}]"
