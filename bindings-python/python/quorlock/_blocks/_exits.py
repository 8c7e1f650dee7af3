"""The open blocks of one lock object, and which of them an `__exit__` ends.

Python does not tell `__exit__` which `__enter__` it belongs to. The thread does not either, because any thread may resume a generator
or close an ExitStack. So a block is identified by its `with` statement or its ExitStack. Any other exit is only counted, and a lease is
released once the count proves that its block is over.
"""

import logging
import threading
import weakref
from dataclasses import dataclass
from types import CodeType, FrameType
from typing import Generic, TypeVar

from .._errors import QuorlockError, attach
from .._hosts import _forks
from .._interpreter import Origin, is_managed_entry, origin, recognizes_with_statements, source_range
from . import BlockLease, around

L = TypeVar("L", bound=BlockLease)

_ADVICE = "use `with`, ExitStack.enter_context, or acquire() and release() instead of calling __exit__"
_logger = logging.getLogger("quorlock")
_mutex = threading.RLock()
"""Protects the unidentified exits of all locks. A forked child gets a new one."""

_forks.register(lambda: globals().update(_mutex=threading.RLock()))


def _with_statements(entries: dict[int, int], code: CodeType, position: int) -> list[int]:
    """Return the blocks that a frame's exit at `position` may end, given the positions at which it has entered them.

    Only a `with` statement pairs its calls. A function that makes them itself may be an event handler that serves many jobs.
    """
    managed = [number for number, entry in entries.items() if is_managed_entry(code, entry)]
    if len(managed) == len(entries):
        return managed
    # The function does both. A `with` statement's entry and exit have the same place in the source.
    return [number for number in managed if source_range(code, entries[number]) == source_range(code, position)]


def _identified[L: BlockLease](blocks: dict[int, tuple[L, object, Origin]], caller: FrameType | None) -> list[int]:
    """Return the open blocks of the `with` statement or ExitStack for which `caller` exits, oldest first."""
    if caller is not None:
        entries = {number: block.entry for number in around(caller) if number in blocks and (block := blocks[number][0]._block) is not None}
        if numbers := _with_statements(entries, caller.f_code, caller.f_lasti):
            return numbers
    end, origins = origin(caller), [(number, entry[2]) for number, entry in blocks.items()]
    if isinstance(end, tuple):
        entries = {number: each[2] for number, each in origins if isinstance(each, tuple) and each[0] == end[0] and each[1] is end[1]}
        return _with_statements(entries, end[1], end[2])
    return [number for number, each in origins if isinstance(each, weakref.ref) and end is not None and each() is end()]


def _candidates[L: BlockLease](blocks: dict[int, tuple[L, object, Origin]], owner: object) -> dict[int, tuple[L, object, Origin]]:
    """Return the blocks that an unidentified exit on the thread or task `owner` may end."""
    manual = {number: entry for number, entry in blocks.items() if (block := entry[0]._block) is None or not block.is_managed()}
    if any(entry[1] == owner for entry in manual.values()):
        return manual
    # The caller may be leaving its own `with` block early.
    return {number: entry for number, entry in blocks.items() if number in manual or entry[1] == owner} or blocks


@dataclass(slots=True)
class Exit(Generic[L]):
    """What an `__exit__` must do."""

    own: L | None
    """The lease to release, with errors going to the caller."""
    others: list[L]
    """Leases of blocks that have ended earlier, to release as well."""
    lost: L | None = None
    """A lost lease that may be the caller's."""

    def report_loss(self, error: BaseException | None) -> None:
        """Raise the possible loss, or attach it to the block's own `error`."""
        try:
            if self.lost is not None:
                self.lost.ensure_held()
        except QuorlockError as loss:
            if error is None:
                raise
            attach(error, loss)


class OpenBlocks(dict[int, tuple[L, object, Origin]]):
    """Each block's lease, thread or task, and origin, by block number.

    Threads add and remove blocks by single operations, which are atomic with or without the GIL.
    """

    # For each exit that is not identified yet, the blocks that it may have ended. Few locks ever need this, so it is created on demand.
    _unidentified: list[set[int]] | None = None

    def pop_only(self) -> L | None:
        """Remove and return the lease if there is just one block, which is the usual case."""
        numbers = [*self.copy()]
        entry = self.pop(numbers[0], None) if len(numbers) == 1 and self._unidentified is None else None
        return None if entry is None else entry[0]

    def explain(self, busy: QuorlockError) -> None:
        """Add a note if the lock may be busy because of blocks that have already ended."""
        if count := len(self._unidentified or ()):
            busy.add_note(f"This lock object keeps {count} of its leases for now, because it cannot tell which blocks have ended: {_ADVICE}")

    def end(self, caller: FrameType | None, owner: object) -> Exit[L]:
        """End the block that `caller` exits, on the thread or task `owner`."""
        blocks = self.copy()
        numbers = _identified(blocks, caller)
        if not numbers and not self._unidentified:
            # Releasing a lease that is over harms nobody, unless `close` has left its lock to the block.
            # But an earlier unidentified exit may be that lease's, and would then be counted against a block that still runs.
            newest = [(number, entry[0]) for number, entry in blocks.items() if entry[1] == owner][-1:]
            numbers = [number for number, lease in newest if not lease.held and lease.lost_reason != "closed"]
        if numbers and (found := self.pop(numbers[-1], None)) is not None:
            return Exit(found[0], self._pop_ended())
        return self._end_unidentified(owner)

    def _end_unidentified(self, owner: object) -> Exit[L]:
        is_first = self._unidentified is None
        exits = vars(self).setdefault("_unidentified", [])
        _forks.check()
        with _mutex:
            if not (blocks := self.copy()):
                return Exit(None, [])
            blocks = _candidates(blocks, owner)
            exits.append({*blocks, *(exits[-1] if exits else ())})
            ended = self._pop_ended()
        # Only the report of a loss depends on this guess.
        likely = [entry[0] for entry in blocks.values() if entry[1] == owner] or [entry[0] for entry in blocks.values()]
        lease = next((each for each in likely if each.lost), likely[-1])
        if lease in ended:
            return Exit(lease, [each for each in ended if each is not lease])
        if is_first and recognizes_with_statements():
            _logger.warning("cannot tell which block of %r has ended, so its lease is kept until the others end: %s", lease.name, _ADVICE)
        return Exit(None, ended, lease if lease.lost else None)

    def _pop_ended(self) -> list[L]:
        """Remove and return N leases if N exits can have ended only their blocks."""
        if (exits := self._unidentified) is None:
            return []
        _forks.check()
        with _mutex:
            still_open = self.copy().keys()
            # An exit's candidates include those of all earlier exits that are still open.
            for count in range(len(exits), 0, -1):
                if len(numbers := exits[count - 1] & still_open) <= count:
                    del exits[:count]
                    return [entry[0] for number in sorted(numbers) if (entry := self.pop(number, None)) is not None]
        return []
