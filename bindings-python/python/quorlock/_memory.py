"""Locks without a server, for tests."""

from . import _quorlock
from ._base import Duration


class MemoryServer:
    """The server that clients of this process reach as `memory://NAME`, and faults to order for it.

    `name` may be that URL, too. The server is there until the process ends, with or without this object; a forked child
    has its own.

    Raises InvalidArgumentError, and so do its methods.
    """

    __slots__ = ("_native",)

    def __init__(self, name: str) -> None:
        self._native = _quorlock.MemoryServer(name)

    def __repr__(self) -> str:
        return f"MemoryServer({self.url!r})"

    @property
    def url(self) -> str:
        """What to give a client."""
        return self._native.url()

    def expire(self, name: str) -> None:
        """Lets what is held under this name run out now. Its leases are lost when this returns, unless a quorum has them."""
        self._native.expire(name)

    def freeze(self) -> None:
        """From now on it reads nothing and answers nothing. Its clock goes on."""
        self._native.freeze()

    def thaw(self) -> None:
        """It goes on, with what was sent meanwhile."""
        self._native.thaw()

    def drop_answers(self, count: int) -> None:
        """The next so many calls are run, but their connection breaks in place of the answer. 0 ends that."""
        self._native.drop_answers(count)

    def clock_forward(self, by: Duration) -> None:
        """Locks, results and rate limits age by so many seconds. Holders do not know until they ask."""
        self._native.clock_forward(by)

    def clock_back(self, by: Duration) -> None:
        """Sets its clock back by so many seconds."""
        self._native.clock_back(by)

    def reset(self) -> None:
        """Makes it as new: no keys, no faults, the right time. Leases are lost as by `expire`."""
        self._native.reset()
