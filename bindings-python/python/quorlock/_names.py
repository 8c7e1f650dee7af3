"""Builds the lock name for one call of a decorated function."""

import functools
import inspect
import re
from collections.abc import Callable, Mapping
from inspect import Parameter
from typing import Any, Concatenate, NoReturn, TypeAlias

from ._errors import InvalidArgumentError, excerpt

# The leading `Any`s give a lambda's parameters a type, which pyright's strict mode requires. `...` alone leaves them unknown.
NameFunction: TypeAlias = (
    Callable[Concatenate[Any, ...], str]
    | Callable[Concatenate[Any, Any, ...], str]
    | Callable[Concatenate[Any, Any, Any, ...], str]
    | Callable[Concatenate[Any, Any, Any, Any, ...], str]
    | Callable[..., str]
)
Name: TypeAlias = str | NameFunction
"""A lock's name, or a function that builds it from those of the decorated function's arguments that it declares."""

Namer: TypeAlias = Callable[[tuple[Any, ...], Mapping[str, Any]], str]

_PLACEHOLDER = re.compile(r"\{(\w+)(?:[.\[!:][^{}]*)?\}")
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def namer(name: Name, function: Callable[..., Any]) -> Namer:
    """Return a function that takes a call's positional and keyword arguments, and returns the lock's name."""
    if not callable(name):
        _check_no_template(name, function)
        return lambda args, kwargs: name
    build: Callable[..., str] = name
    wanted, offered = _signature(build), _signature(function)
    if wanted is not None and not wanted.parameters:
        return lambda args, kwargs: build()
    if wanted is None or offered is None:
        return lambda args, kwargs: build(*args, **kwargs)
    named = [each for each in wanted.parameters.values() if each.kind not in _VARIADIC]
    missing = [each.name for each in named if each.default is each.empty and each.name not in offered.parameters]
    # Another decorator may add or remove arguments, so a wrapped function's signature proves nothing.
    exact = not hasattr(function, "__wrapped__")
    fixed = len(named) == len(wanted.parameters)
    if missing and exact and fixed and len(named) < _required(offered) and not _takes_any_keyword(offered):
        raise InvalidArgumentError(f"name = {excerpt(name)}: takes {missing[0]!r}, which is not a parameter of {excerpt(function)}")
    selects = exact and fixed and not missing and len(named) < len(offered.parameters)

    # Binding is slow, and its success depends only on the number of arguments and on the keywords.
    @functools.lru_cache(maxsize=64)
    def accepts(count: int, *keywords: str) -> bool:
        return _accepts(wanted, (None,) * count, dict.fromkeys(keywords))

    def name_of(args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        if not selects and accepts(len(args), *kwargs):
            return build(*args, **kwargs)
        bound = offered.bind(*args, **kwargs)
        # The name function's own default wins over the decorated function's, as it does when it accepts the whole call.
        passed = {*kwargs, *bound.arguments}
        bound.apply_defaults()
        values = {**kwargs, **bound.arguments}
        chosen = [each for each in named if each.name in (values if each.default is each.empty else passed)]
        positional = [values[each.name] for each in chosen if each.kind is each.POSITIONAL_ONLY]
        return build(*positional, **{each.name: values[each.name] for each in chosen if each.kind is not each.POSITIONAL_ONLY})

    return name_of


def _check_no_template(name: object, function: Callable[..., Any]) -> None:
    """Refuse braces in `name` that look like a placeholder for a parameter of `function`. They would be a Redis hash tag."""
    signature = _signature(function)
    if not isinstance(name, str) or signature is None:
        return
    if used := [word for word in dict.fromkeys(_PLACEHOLDER.findall(name)) if word in signature.parameters]:
        _refuse(name, "is not a template, so all calls would share it", used, name)


def check_job_name(name: str, function: Callable[..., Any]) -> None:
    """Refuse a fixed name for a job whose calls may differ in their arguments, because only the first of them would run."""
    _check_no_template(name, function)
    parameters = signature.parameters.values() if (signature := _signature(function)) else ()
    if used := [each.name for each in parameters if each.default is each.empty and each.kind not in _VARIADIC and each.name not in ("self", "cls")]:
        template = "/".join([name.replace("{", "{{").replace("}", "}}"), *(f"{{{each}}}" for each in used)])
        _refuse(name, "does not depend on the arguments, so only the first call would run", used, template)


def _refuse(name: str, problem: str, parameters: list[str], template: str) -> NoReturn:
    advice = f"for one name per value, pass lambda {', '.join(parameters)}: f{excerpt(template)}, or for one in all, lambda: {excerpt(name)}"
    raise InvalidArgumentError(f"name = {excerpt(name)}: {problem}; {advice}")


def _signature(function: Callable[..., Any]) -> inspect.Signature | None:
    try:
        return inspect.signature(function)
    except (TypeError, ValueError, NameError):  # a builtin, or annotations that cannot be evaluated
        return None


def _required(signature: inspect.Signature) -> int:
    return sum(each.default is each.empty and each.kind not in _VARIADIC for each in signature.parameters.values())


def _takes_any_keyword(signature: inspect.Signature) -> bool:
    return any(each.kind is Parameter.VAR_KEYWORD for each in signature.parameters.values())


def _accepts(signature: inspect.Signature, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> bool:
    try:
        signature.bind(*args, **kwargs)
    except TypeError:
        return False
    return True
