"""Cancels each operation at its first, second, … step, until it runs to its end, and checks the same invariants after each.

The error stays alive and the collector is off, as with an error tracker. So clean-up that relies on a destructor fails here.
"""
# mypy: ignore-errors

import asyncio
import contextlib
import functools
import gc
import itertools
import re
import signal
import socket
import sys
import threading
import time
import types
from urllib.parse import urlsplit

import pytest
from tables import FORMS, Bench, Case, done, eventually, verdict

from quorlock import QuorlockError, _quorlock


class Interrupt(BaseException):
    """Stands for KeyboardInterrupt, which would end asyncio's loop and pytest."""


@types.coroutine
def cancel_at(step, moment, coroutine, reached):
    """Await the coroutine by hand, to count its suspensions. This must not keep a future, whose result may be a lease."""
    task, error = asyncio.current_task(), None
    for count in itertools.count(1):
        try:
            waits_for = [coroutine.throw(error) if error else coroutine.send(None)]
        except StopIteration:
            return
        if count == step:
            reached.set()
        if count == step and moment == "delivered" and waits_for[0]:
            waits_for[0].add_done_callback(lambda _: task.cancel())  # This runs before the task's own wake-up.
        elif count == step or (count > step and moment == "repeated"):
            time.sleep(0.02 * (moment == "answered"))
            task.cancel()
        try:
            error = yield waits_for.pop()
        except BaseException as thrown:
            error = thrown


async def cancel(moment, start, step, reached, proxy):
    async def run():
        await cancel_at(step, moment, start(), reached)

    await asyncio.create_task(run())


def is_wait(function):
    return type(getattr(function, "__self__", None)) is _quorlock.Call and function.__name__ == "wait"


async def interrupt_at_result(start, step, reached, proxy):
    """Raise where Python runs the handler of a signal that came during a short wait: just after the native call has returned."""
    count = itertools.count(1)

    def profile(frame, event, function):
        if event == "c_return" and is_wait(function) and next(count) == step:
            reached.set()
            raise Interrupt

    sys.setprofile(profile)
    try:
        start()
    finally:
        sys.setprofile(None)


async def interrupt_at_request(direction, start, step, reached, proxy):
    """Delay a request or its reply until a real signal has interrupted the wait."""
    count, is_waiting, is_over = itertools.count(1), False, threading.Event()

    def profile(frame, event, function):
        nonlocal is_waiting
        if event.startswith("c_") and is_wait(function):
            is_waiting = event == "c_call"

    def handler(*_):
        if is_waiting and not reached.is_set():  # A background request can come while Python runs.
            reached.set()
            raise Interrupt

    def hold(passing):
        if passing == direction and next(count) == step:
            while not reached.is_set() and not is_over.wait(0.002):
                signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    signal.signal(signal.SIGUSR1, handler)  # It stays installed, because the proxy's last signal can come late.
    proxy.hold = hold
    sys.setprofile(profile)
    try:
        start()
    finally:
        sys.setprofile(None)
        is_waiting, proxy.hold = False, lambda _: None
        is_over.set()


class Proxy:
    """Calls `hold` before it forwards any data, and knows its open connections."""

    def __init__(self, url):
        self.hold, self.open = lambda _: None, set()
        self._server, self._listener = ("127.0.0.1", urlsplit(url).port), socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                self.open.add(client := self._listener.accept()[0])
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(self._server) as server:
            (replies := threading.Thread(target=self._forward, args=(server, client, "reply"), daemon=True)).start()
            self._forward(client, server, "request")
            replies.join()
        self.open.remove(client)

    def _forward(self, source, target, direction):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 20):
                self.hold(direction)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


class PureFutureLoop(asyncio.SelectorEventLoop):
    """As under nest_asyncio, a future's `__await__` has a frame, which a traceback keeps."""

    def create_future(self):
        return asyncio.futures._PyFuture(loop=self)


async def check(bench, proxy, operation, strike, step, other):
    """Run one case. Return False if the operation has fewer steps, and raise if an invariant is broken."""
    case, client, reached, earlier = Case(bench), bench.client(), threading.Event(), set(proxy.open)
    bench.db.script_flush()  # A script then needs two requests, between which a later call can overtake it.
    try:
        try:
            await strike(lambda: operation(client, case), step, reached, proxy)
        except (asyncio.CancelledError, Interrupt) as error:
            case.kept.append(error)
        else:
            assert not reached.is_set(), "the cancellation was swallowed"
            return False
        await eventually(lambda: client.stats().holding == client.stats().waiting == 0, "the client still holds or waits")
        if case.leaves_lock:
            case = Case(bench)
        await eventually(lambda: not bench.rival.names(case.key), "a lease or a waiter is left")
        for each in (client, other):
            await done(operation(each, case))
    finally:
        await done(client.close())
    if operation.__name__ != "drop_in":  # Its connections last as long as the redis-py client.
        await eventually(lambda: proxy.open.copy() <= earlier, "a connection outlives its client")
    assert operation.applied is None or operation.applied(case) in (2, 3), "three calls wrote too often or too rarely"
    assert case.finished_jobs <= 1, "a finished job ran again"
    return True


async def sweep(form, url, proxy, operation, strike):
    problems = []
    async with Bench(form, url, proxy.url) as bench:
        other = bench.client(url)
        for step in range(1, 100):
            try:
                if not await check(bench, proxy, operation, strike, step, other):
                    await done(other.close())
                    return step - 1, problems
            except (AssertionError, QuorlockError) as error:
                problems.append(f"step {step}: {error!r}")
    raise AssertionError(f"the operation never ends: {problems[:3]}")


# The moments of an asyncio call:
#   sent       It has just started.
#   answered   The reply has arrived, and the event loop has not seen it.
#   delivered  The future has its result, and the task has not resumed.
#   repeated   As "sent", and again at each later suspension, as anyio does.
WAYS = {
    f"{name}-{moment}": ("asyncio", loop, functools.partial(cancel, moment))
    for name, loop in (("asyncio", None), ("pure_futures", PureFutureLoop))
    for moment in ("sent", "answered", "delivered", "repeated")
} | {
    "blocking-result": ("blocking", None, interrupt_at_result),
    "blocking-request": ("blocking", None, functools.partial(interrupt_at_request, "request")),
    "blocking-reply": ("blocking", None, functools.partial(interrupt_at_request, "reply")),
}
QUICK = re.compile(r"pure_futures-delivered-.*|blocking-result-(lock|run_once|transaction_.*|close)")


@pytest.fixture(scope="module")
def server(the_bed):
    yield the_bed.server()
    the_bed.ask("reset")


@pytest.fixture(autouse=True)
def no_collector():
    gc.disable()
    yield
    gc.enable()


@pytest.mark.parametrize(
    ("way", "name"),
    [
        pytest.param(way, name, marks=() if QUICK.fullmatch(f"{way}-{name}") else pytest.mark.slow)
        for way in WAYS
        for name, operation in FORMS["asyncio"].items()
        if not operation.local
    ],
)
def test_a_cancelled_operation_leaves_nothing_behind(request, server, way, name):
    form, loop, strike = WAYS[way]
    with contextlib.closing(Proxy(server)) as proxy, asyncio.Runner(loop_factory=loop) as runner:
        verdict(request, *runner.run(sweep(form, server, proxy, FORMS[form][name], strike)))
