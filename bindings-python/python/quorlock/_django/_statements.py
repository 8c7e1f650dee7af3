"""What an SQL statement does to its transaction, judged by its text. A statement that is not known to only read counts as a write."""

import re
from enum import Enum


class Effect(Enum):
    READS = "reads"
    LOCKS_ROWS = "locks rows"
    WRITES = "writes"
    SETS_SAVEPOINT = "sets savepoint"
    RELEASES_SAVEPOINT = "releases savepoint"
    ROLLS_BACK_TO_SAVEPOINT = "rolls back to savepoint"


_FIRST_WORD = re.compile(r"(?:[\s(]+|--[^\n]*|/\*.*?\*/)*+(\w+)", re.DOTALL)
_ANOTHER_STATEMENT = re.compile(r";\s*\S")
_ROW_LOCK = re.compile(r"FOR\s+(?:UPDATE|SHARE|NO\s+KEY|KEY\s+SHARE)\b")
_WRITE = re.compile(r"\b(?:INSERT|UPDATE|DELETE|MERGE|REPLACE\s+INTO)\b")


def effect_of(sql: object) -> Effect:
    """Classify a statement. A `SELECT` counts as a read even if it calls a function that writes."""
    if not isinstance(sql, str) or (first := _FIRST_WORD.match(sql)) is None or _ANOTHER_STATEMENT.search(sql):
        return Effect.WRITES
    match first[1].upper():
        case "SELECT":
            return Effect.LOCKS_ROWS if _ROW_LOCK.search(sql.upper()) else Effect.READS
        case "WITH" | "EXPLAIN":
            rest, row_locks = _ROW_LOCK.subn("", sql.upper())
            return Effect.WRITES if _WRITE.search(rest) else Effect.LOCKS_ROWS if row_locks else Effect.READS
        case "SHOW" | "SET" | "PRAGMA":
            return Effect.READS
        case "SAVEPOINT":
            return Effect.SETS_SAVEPOINT
        case "RELEASE":
            return Effect.RELEASES_SAVEPOINT
        case "ROLLBACK" if "TO" in sql.upper().split():
            return Effect.ROLLS_BACK_TO_SAVEPOINT
        case _:
            return Effect.WRITES


def savepoint_in(sql: str) -> str:
    """Return the name in a statement that sets, releases or rolls back to a savepoint."""
    return sql.split()[-1].strip('"`;')
