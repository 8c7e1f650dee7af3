"""Makes `get_or_run`'s read under the lock see the last holder's commit, or refuses to run `make`. This is the part that needs no ORM."""

from typing import Self

from .._errors import InvalidArgumentError


class Watch:
    """Follows the use of an ORM during one call. This base class is for a program without one."""

    __slots__ = ()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def before_last_read(self) -> None:
        """Called once the caller has the lock."""

    async def reload(self) -> None:
        """Called next under asyncio, for the part of that which must be awaited."""

    def before_make(self) -> None:
        """Raise InvalidArgumentError if the last read may have missed a commit."""

    def after_make(self) -> None:
        """Raise InvalidArgumentError if the next holder would miss what `make` has stored."""


def check_isolation(level: str, advice: str) -> None:
    """Refuse a miss in a transaction that is older than the lock, if its isolation `level` gives it one snapshot."""
    level = level.upper().replace("-", " ")
    if level in ("REPEATABLE READ", "SERIALIZABLE"):
        raise InvalidArgumentError(
            f"read ran in a {level} transaction that began before the lock was acquired, so it cannot see what another holder "
            f"has stored, and make could run twice: {advice}, or use READ COMMITTED"
        )
