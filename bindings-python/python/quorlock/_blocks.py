"""In which blocks a caller is that hold a lock: if it waits for that inside of one, it waits for itself.

A block counts only while its own frame is being run: that of a generator, which somebody else may go on with, or of a context manager's
helper, does not stand still for as long as the caller waits.
"""

import itertools
import opcode
import sys
import weakref

_blocks: dict[int, list["weakref.ref[Block]"]] = {}
"""By the id of the frame. It is the frame's own for as long as a block is there. Nothing runs when one is freed, as that
could swallow a Ctrl-C: those that are gone are dropped when a new one comes."""
_numbers = itertools.count(1)
# How a `with` statement calls `__enter__`, as bytecode that ends with the running instruction. Python 3.14 replaced BEFORE_WITH.
_WITH = (
    bytes([opcode.opmap["BEFORE_WITH"]])
    if "BEFORE_WITH" in opcode.opmap
    else bytes([opcode.opmap["LOAD_SPECIAL"], 0, opcode.opmap["CALL"]])
)


class Block:
    """A block for which a lease is entered by the frame `depth` above the caller's."""

    __slots__ = ("__weakref__", "_place", "frame", "number")

    def __init__(self, depth: int) -> None:
        frame = sys._getframe(depth + 1)
        self._place = id(frame)
        # That of a `with` statement outlives its block. Kept here it would make a circle with its lease, which stayed held after a Ctrl-C
        # that strikes before `__exit__` has begun. Any other may end first, and leave its id to the next.
        self.frame = None if frame.f_code.co_code.endswith(_WITH, 0, frame.f_lasti + 1) else frame
        self.number = next(_numbers)

    def begin(self) -> None:
        """Register the block, once it has its lease. While no block is registered, `around` need not walk the stack."""
        others = self._others() if self._place in _blocks else []
        _blocks[self._place] = [*others, weakref.ref(self)]

    def end(self) -> None:
        """It is left."""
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


def around() -> list[int]:
    """The numbers of those that the caller is in."""
    found: list[int] = []
    frame = sys._getframe(1) if _blocks else None
    while frame is not None:
        if id(frame) in _blocks:
            # Another thread may end the block in between.
            for reference in _blocks.get(id(frame), ()):
                block = reference()
                if block is not None:
                    found.append(block.number)
        frame = frame.f_back
    return found
