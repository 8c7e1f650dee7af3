"""What the core needs to know about a caller: which `with` blocks it is in, and whether it works for a holder.

A caller that waits for the lock of its own block gets DeadlockError. A block counts only while its own frame is on the stack, because
another thread or task may end the block of a suspended generator or an ExitStack.

A drain admits every caller whose context has a held lease. That includes child tasks and helpers, but not a new thread, even where
it inherits the context.
"""

import itertools
import sys
import weakref
from contextvars import ContextVar
from threading import get_ident
from types import FrameType
from typing import Any, Protocol

from .._hosts._lazy_asyncio import asyncio
from .._hosts._threads import this_thread
from .._interpreter import inherited, is_managed_entry
from .._quorlock import Lease


class BlockLease(Protocol):
    """What blocks need of a `Lease` or an `AsyncLease`."""

    _native: Lease
    _block: "Block | None"

    @property
    def name(self) -> str: ...
    @property
    def held(self) -> bool: ...
    @property
    def lost(self) -> bool: ...
    @property
    def lost_reason(self) -> str | None: ...
    def ensure_held(self) -> None: ...


# A lease, and the ID of the thread that acquired it.
_Entry = tuple[weakref.ref[BlockLease], int]

SOME_BLOCK = 2**64 - 1
"""The core's number for a caller that works for a holder."""
# A context remembers its oldest leases and the newest one, so that acquiring thousands takes linear time.
_OLDEST = 8

_held: "ContextVar[tuple[_Entry, ...]]" = ContextVar("quorlock held leases", default=())
# The leases of `with` blocks and their threads, outermost first, for `current_lease`. An entry counts only while its lease has a block.
block_leases: "ContextVar[tuple[tuple[weakref.ref[Any], object], ...]]" = ContextVar("quorlock leases", default=())
# By the id of the frame. Dead references are dropped later, because a callback could swallow a Ctrl-C.
_blocks: dict[int, list["weakref.ref[Block]"]] = {}
_numbers = itertools.count(1)


def new_number() -> int:
    """Return a number that no block has, for something else that holds leases until its end."""
    return next(_numbers)


class Block:
    """A block that `frame` enters. It does not keep the frame, which would keep the lease alive after a Ctrl-C."""

    __slots__ = ("__weakref__", "_code", "_place", "entry", "number", "owner")

    def __init__(self, frame: FrameType, task: object = None) -> None:
        self.owner = get_ident(), task
        self._place, self._code, self.entry = id(frame), frame.f_code, frame.f_lasti
        self.number = next(_numbers)

    def is_managed(self) -> bool:
        """Return whether a `with` statement or an ExitStack has entered the lock itself, and so will exit it."""
        return is_managed_entry(self._code, self.entry)

    def begin(self) -> None:
        """Register the block, once it has its lease. While no block is registered, `around` need not walk the stack."""
        others = self._others() if self._place in _blocks else []
        _blocks[self._place] = [*others, weakref.ref(self)]

    def end(self) -> None:
        if others := self._others():
            _blocks[self._place] = others
        else:
            _blocks.pop(self._place, None)

    def _others(self) -> list["weakref.ref[Block]"]:
        others = []
        for other in _blocks.get(self._place, ()):
            block = other()
            if block is not None and block is not self:
                others.append(other)
        return others


def _is_passed_on(entry: _Entry) -> bool:
    """Return whether another thread has passed its entry on deliberately, and has not just started this one, as a pool does."""
    return not any(entry is other for other in inherited().get(_held, ()))


def remember(lease: BlockLease) -> None:
    """Make the current context a holder, for as long as `lease` is held."""
    held = []
    for entry in _held.get()[:_OLDEST]:
        if (other := entry[0]()) is not None and other._native.held and (entry[1] == get_ident() or _is_passed_on(entry)):
            held.append(entry)
    _held.set((*held, (weakref.ref(lease), get_ident())))


def enter_block(lease: BlockLease) -> None:
    """Make `lease` the current one for as long as it has a block.

    Nothing is reset on exit, because a generator's block can end in another context.
    """
    entries = []
    for entry in block_leases.get():
        other = entry[0]()
        if other is not None and other._block is not None:
            entries.append(entry)
    block_leases.set((*entries, (weakref.ref(lease), this_thread())))


def around(only: FrameType | None = None) -> list[int]:
    """Return the numbers of the caller's blocks, and SOME_BLOCK if it works for a holder. With `only`, look at no other frame."""
    found: list[int] = []
    frame = only or (sys._getframe(1) if _blocks else None)
    while frame is not None:
        for reference in _blocks.get(id(frame), ()):
            # A helper such as ExitStack has returned since it entered its block, and a later frame may have its id.
            if (block := reference()) is not None and block._code is frame.f_code and block.entry != frame.f_lasti:
                found.append(block.number)
        frame = None if only else frame.f_back
    for entry in _held.get():
        if (lease := entry[0]()) is not None and lease._native.held and (entry[1] == get_ident() or _is_passed_on(entry)):
            return [*found, SOME_BLOCK]
    return found


async def around_task() -> list[int]:
    """Like `around`, for a task. An eager task runs on the stack of its creator until it first suspends, but is not in its blocks."""
    found = around()
    if found and found[0] != SOME_BLOCK:
        await asyncio.sleep(0)
        return around()
    return found


def context_leases() -> list[BlockLease]:
    """Return the leases that the caller's context remembers."""
    return [lease for entry in _held.get() if (lease := entry[0]()) is not None and (entry[1] == get_ident() or _is_passed_on(entry))]


def own_leases(*, bare: bool = False, task: object = None) -> list[Lease]:
    """Return the leases of the context's blocks that this thread and `task` have entered. With `bare`, return all of its leases."""
    return [lease._native for lease in context_leases() if bare or ((block := lease._block) is not None and block.owner == (get_ident(), task))]
