"""The JSON codec of run-once jobs. Node's `codec: 'json'` stores the same format."""

import json
from typing import Any

from ._errors import InvalidArgumentError, ResultNotStoredError, excerpt
from ._quorlock import MAX_RESULT_BYTES


def check_codec(codec: object) -> None:
    if codec not in (None, "json"):
        raise InvalidArgumentError(f"codec = {excerpt(codec)}: must be 'json' or None")


def to_json(value: Any) -> bytes:
    # Python's escape for a lone surrogate is also JSON's.
    return json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def encode(name: str, value: Any) -> bytes | ResultNotStoredError:
    """Return `value` as JSON, or the error to raise once the job is recorded as done."""
    try:
        text = to_json(value)
        if len(text) <= MAX_RESULT_BYTES:
            return text
        cause = f"its JSON has {len(text)} bytes, and the limit is {MAX_RESULT_BYTES}"
    except (TypeError, ValueError, RecursionError) as error:
        cause = str(error)
    failure = ResultNotStoredError(f"job {excerpt(name)} ran, but its result cannot be stored: {cause}", name=name)
    failure.result = value
    return failure


def decode(name: str, stored: bytes | None, is_json: bool) -> Any:
    """Return a stored result. A worker without this codec stores a string as its bytes."""
    if stored is None:
        cause = "no result was stored: it was not JSON-serializable, exceeded 64 KiB, or came from a worker without this codec"
    else:
        try:
            return json.loads(stored) if is_json else stored.decode()
        except ValueError:
            cause = "its stored result is neither JSON nor a string"
    raise ResultNotStoredError(f"job {excerpt(name)} has already run, but {cause}; forget() lets it run again", name=name)
