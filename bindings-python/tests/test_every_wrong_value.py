"""Passes plausible wrong values to each parameter of each public method. None may be silently ignored, or taken as empty."""
# mypy: ignore-errors

import asyncio
import collections
import concurrent.futures
import inspect
import re
import types
import typing
from collections.abc import Awaitable, Iterable
from fnmatch import fnmatchcase

import pytest
from tables import Bench, done, public_methods, record, run_with, verdict

from quorlock import InvalidArgumentError, ResultNotStoredError

# "method(parameter) = value": why it is not refused.
ACCEPTED = {
    "redis_lock.*": "The drop-in takes whatever redis-py takes.",
    "Client.lock_all(names) = str": "It is one name, not its characters.",
    "Client.rate_limit(strict) = *": "Its truth value counts, and True is the safe side.",
    "Atomic.replace(items) = list": "It is the right type.",
    "asyncio: Atomic.replace(items) = async generator": "It is the right type.",
    "sql.fenced_transaction(release_after_claim) = None": "It counts as not given.",
}
# These may raise Python's own error instead, such as "'coroutine' object is not iterable".
PYTHON_ERRORS = {
    "Atomic.replace(items) = *": TypeError,
    "Atomic.replace(progress) = *": TypeError,
    "Atomic.transaction(keys) = *": TypeError,
    "Atomic.transaction(keys) = pending future": RuntimeError,
    "*.__call__(function) = *": TypeError,
    "sql.*(connection) = *": AttributeError,
    "sql.*(paramstyle) = *": TypeError,
}


def finished(future):
    future.set_result(["a"])
    return future


async def rows():
    yield "a"


def wrong_values():
    (coroutine := asyncio.sleep(0, ["a"])).close()
    return {
        "coroutine": coroutine,
        "list of coroutines": [coroutine],
        "pending future": asyncio.Future(),
        "finished future": finished(asyncio.Future()),
        "thread's future": finished(concurrent.futures.Future()),
        "async generator": rows(),
        "function": lambda *_: ["a"],
        "dict": {"a": 1},
        "list": ["a"],
        "str": "ab",
        "bytes": b"ab",
        "zero": 0,
        "None": None,
        "instance": object(),
    }


def fits(value, annotation):
    """Return whether the value has the declared type. A string is no list, and only `ACCEPTED` says what fits `Any`."""
    kind = typing.get_origin(annotation) or annotation
    if kind in (typing.Union, types.UnionType):
        return any(fits(value, each) for each in typing.get_args(annotation))
    if kind is Iterable:
        return isinstance(value, list | dict) and all(isinstance(item, str) for item in value)
    if not isinstance(kind, type) or kind in (typing.Any, object) or typing.Protocol in kind.__bases__:
        return False
    return isinstance(value, int | float if kind is float else kind) and not isinstance(value, Awaitable)


def cases(form, name, call):
    hints = typing.get_type_hints(call.function) if call.bound.signature.parameters else {}
    for parameter in call.bound.signature.parameters.values():
        if parameter.name != "self" and parameter.kind is not inspect.Parameter.VAR_KEYWORD:
            for kind, value in wrong_values().items():
                case = f"{name}({parameter.name}) = {kind}"
                if not fits(value, hints[parameter.name]) and not any(fnmatchcase(case, each.removeprefix(f"{form}: ")) for each in ACCEPTED):
                    yield case, parameter.name, value


async def problem_of(case, parameter, run):
    try:
        await run
    except Exception as error:
        if isinstance(error, InvalidArgumentError) and re.match(rf"{parameter}(\[\d+\])? = ", str(error)):
            return None
        if any(type(error) is kind and fnmatchcase(case, each) for each, kind in PYTHON_ERRORS.items()):
            return None
        return f"{case}: {error!r}"
    return f"{case}: accepted"


@pytest.mark.parametrize("form", ["blocking", pytest.param("asyncio", marks=pytest.mark.slow)])
def test_a_wrong_argument_is_refused_by_name(request, url, form):
    async def main():
        async with Bench(form, url) as bench:
            client, places = bench.client(), public_methods(form)
            outcomes = [
                await problem_of(case, parameter, run_with(bench, client, call, places[name], parameter, value))
                for name, call in (await record(bench, client)).items()
                for case, parameter, value in cases(form, name, call)
            ]
            await done(client.close())
            return len(outcomes), [each for each in outcomes if each]

    verdict(request, *asyncio.run(main()))


RESULTS = {
    "set": {"a"},
    "deque": collections.deque("a"),
    "dict's view": {"a": 1}.items(),
    "read-only dict": types.MappingProxyType({"a": 1}),
    "iterator": iter(["a"]),
    "future": finished(concurrent.futures.Future()),
    "namespace": types.SimpleNamespace(a=1),
    "exception": ValueError("a"),
}


@pytest.fixture
def server_timeout():
    return 10


@pytest.mark.parametrize("kind", RESULTS)
def test_a_result_that_json_lacks_is_never_stored_as_empty(client, kind):
    for i, value in enumerate([RESULTS[kind], {"nested": [RESULTS[kind]]}]):
        job = client.run_once(f"job{i}", keep=600)
        assert job.run(lambda _, value=value: value) is value
        with pytest.raises(ResultNotStoredError):
            job.result()
