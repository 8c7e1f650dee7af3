"""Runs the operations of `operations.py` in their blocking and asyncio forms, and intercepts their calls of public methods."""
# mypy: ignore-errors

import ast
import asyncio
import contextlib
import copy
import dataclasses
import importlib
import inspect
import itertools
import os
import pkgutil
import sys
import time
import typing
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import operations
import redis
import redis.asyncio
from bed import connect

import quorlock

HANG = 60
"""Seconds after which a wait counts as endless. A leaked lease has a longer TTL."""
OPTIONS = {"ttl": 600, "wait": HANG, "server_timeout": HANG}
_numbers = itertools.count()


class _Blocking(ast.NodeTransformer):
    """Rewrites asyncio code for the blocking classes, so that it has real `with` and `for` statements."""

    def visit(self, node):
        node = self.generic_visit(node)
        match node:
            case ast.Await():
                return node.value
            case ast.AsyncFunctionDef() | ast.AsyncWith() | ast.AsyncFor():
                return ast.copy_location(getattr(ast, type(node).__name__.removeprefix("Async"))(**dict(ast.iter_fields(node))), node)
            case ast.Attribute():
                node.attr = node.attr.removeprefix("Async")
            case ast.Name():
                node.id = {"asyncio": "time", "aiter": "iter", "anext": "next"}.get(node.id, node.id)
        return node


def both_forms(module):
    """Return a module's variables by form: as they are, and with the module rewritten as blocking code."""
    blocking = {"time": time, "__name__": module.__name__}
    exec(compile(_Blocking().visit(ast.parse(inspect.getsource(module))), module.__file__, "exec"), blocking)
    return {"blocking": blocking, "asyncio": vars(module)}


FORMS = {form: variables["OPERATIONS"] for form, variables in both_forms(operations).items()}


async def done(result):
    """Finish a call of either form."""
    return await result if inspect.isawaitable(result) else result


class Case:
    """What an operation needs besides its client."""

    options = OPTIONS

    def __init__(self, bench):
        self.url, self.db, self.rival, self.redis_py, self._pool = bench.url, bench.db, bench.rival, bench.redis_py, bench.pool
        self.key, self.now = f"case{os.getpid()}-{next(_numbers)}/", time.time()
        self.kept, self.finished_jobs, self.leaves_lock = [], 0, False
        self.db.mset({self.key + "a": 100, self.key + "b": 0})

    def sibling(self):
        other = copy.copy(self)
        other.key += "2"
        return other

    def busy(self, name):
        """Make another client hold this lock for a moment. It acts on another thread, where no interrupt reaches it."""
        lease = self._pool.submit(self.rival.acquire, name).result()
        self._pool.submit(lambda: (time.sleep(0.02), lease.release()))
        return name


class Bench:
    """A server and its clients. Those under test connect to `url`, and the others to `server`."""

    def __init__(self, form, server, url=None):
        self.form, self.server, self.url = form, server, url or server
        self.db, self.rival, self.pool = connect(server), quorlock.Client(server, **OPTIONS), ThreadPoolExecutor(1)
        self.redis_py = (redis if form == "blocking" else redis.asyncio).Redis.from_url(self.url, socket_timeout=HANG)

    def client(self, url=None):
        return (quorlock.Client if self.form == "blocking" else quorlock.AsyncClient)(url or self.url, **OPTIONS)

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        self.pool.shutdown()
        self.rival.close()
        self.db.close()
        await done(self.redis_py.close() if self.form == "blocking" else self.redis_py.aclose())


async def eventually(condition, problem):
    start = time.monotonic()
    while not condition():
        assert (elapsed := time.monotonic() - start) < HANG, problem
        await asyncio.sleep(elapsed / 4 + 0.001)


def _public_modules(package):
    yield package
    for each in pkgutil.iter_modules(getattr(package, "__path__", []), package.__name__ + "."):
        if "._" not in each.name:
            yield from _public_modules(importlib.import_module(each.name))


def public_methods(form):
    """Return the owner and attribute of each public function and method, by a name that is the same in both forms.

    Properties do not count, and neither do errors, records and protocols, which only hold data or types.
    """
    found = {}
    for module in _public_modules(quorlock):
        prefix, names = "" if module is quorlock else module.__name__.rpartition(".")[2] + ".", getattr(module, "__all__", [])
        for name in names:
            thing = getattr(module, name)
            if inspect.isfunction(thing):
                found[prefix + name] = module, name
            if not inspect.isclass(thing) or issubclass(thing, BaseException | tuple) or dataclasses.is_dataclass(thing):
                continue
            if typing.Protocol in thing.__bases__ or (f"Async{name}" in names if form == "asyncio" else name.startswith("Async")):
                continue
            special = ["__call__", "__enter__" if form == "blocking" else "__aenter__"]
            special += ["__init__"] * name.endswith(("Client", "FenceGate", "MemoryServer"))  # Methods create all other objects.
            for attribute in {each for base in thing.__mro__ if base.__module__.startswith("quorlock") for each in vars(base)}:
                if (attribute in special or not attribute.startswith("_")) and inspect.isroutine(getattr(thing, attribute)):
                    found[f"{prefix}{name.removeprefix('Async')}.{attribute.replace('__aenter__', '__enter__')}"] = thing, attribute
    return dict(sorted(found.items()))


@contextlib.contextmanager
def intercept(methods, on_call):
    """Call `on_call(name, function, bound)` before each call that an operation makes to one of `methods`. It may change the arguments."""

    def replacement(name, owner, attribute):
        function = getattr(owner, attribute)
        signature = inspect.signature(function)

        def call(*args, **kwargs):
            if sys._getframe(1).f_code.co_filename != operations.__file__:
                return function(*args, **kwargs)
            on_call(name, function, bound := signature.bind(*args, **kwargs))
            return function(*bound.args, **bound.kwargs)

        return mock.patch.object(owner, attribute, staticmethod(call) if inspect.ismethod(function) else call)

    with contextlib.ExitStack() as stack:
        for patch in [replacement(name, *place) for name, place in methods.items()]:
            stack.enter_context(patch)
        yield


class Call(typing.NamedTuple):
    operation: typing.Callable
    function: typing.Callable
    bound: inspect.BoundArguments


async def record(bench, client):
    """Run every operation, and return the first call of each public method, by the method's name."""
    calls = {}
    with intercept(public_methods(bench.form), lambda name, function, bound: calls.setdefault(name, Call(operation, function, bound))):
        for operation in FORMS[bench.form].values():
            await done(operation(client, Case(bench)))
    return dict(sorted(calls.items()))


async def run_with(bench, client, call, place, parameter, value):
    """Run the operation of `call` with another value for one parameter of the method at `place`."""

    def substitute(name, function, bound):
        is_variadic = bound.signature.parameters[parameter].kind is inspect.Parameter.VAR_POSITIONAL
        bound.arguments[parameter] = (*bound.arguments[parameter][:-1], value) if is_variadic else value

    with intercept({"": place}, substitute):
        await done(call.operation(client, Case(bench)))


def verdict(request, cases, problems):
    """Fail with all of a table's problems. `pytest -rP` shows the number of its cases."""
    print(f"{request.node.name}: {cases} cases, {len(problems)} failed")
    assert cases and not problems, "\n".join(problems)
