"""Converts the results of run-once jobs to what is stored, and back. Node.js stores the same forms."""

import json
from typing import Any, Literal, TypeAlias

from ._errors import InvalidArgumentError, ResultNotStoredError, excerpt
from ._quorlock import MAX_RESULT_BYTES

Stored: TypeAlias = tuple[Literal["plain", "json", "not stored"], Any]
"""A result as the native module passes it. The value of one that is not stored is the reason."""


def check_codec(codec: object) -> None:
    if codec not in (None, "json"):
        raise InvalidArgumentError(f"codec = {excerpt(codec)}: must be 'json' or None")


def encode(value: Any, is_json: bool) -> Stored:
    if not is_json and (value is None or isinstance(value, bytes)):
        return "plain", value
    if not is_json and isinstance(value, str) and (text := _escape_surrogates(value)) == value:
        return "plain", text
    try:
        text = _escape_surrogates(json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":")))
    except (TypeError, ValueError, RecursionError) as error:
        return "not stored", _escape_surrogates(str(error))
    if is_json and (size := len(text.encode())) > MAX_RESULT_BYTES:
        return "not stored", f"its JSON has {size} bytes, and the limit is {MAX_RESULT_BYTES}"
    return "json", text


def _escape_surrogates(text: str) -> str:
    """UTF-8 has no lone surrogate. Python's escape for one is also JSON's."""
    return text.encode(errors="backslashreplace").decode()


def decode(name: str, stored: Stored, is_json: bool) -> Any:
    kind, value = stored
    problem = value
    try:
        if kind == "json":
            return json.loads(value)
        if kind == "plain" and (value is not None or not is_json):
            return value.decode() if is_json and isinstance(value, bytes) else value
        if kind == "plain":
            problem = "no result was stored by a worker without this codec; forget() lets it run again"
    except ValueError:
        problem = "its stored result is neither JSON nor a string; forget() lets it run again"
    raise ResultNotStoredError(f"job {excerpt(name)} has already run, but {problem}", name=name)
