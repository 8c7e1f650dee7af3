"""Stops at each line of the package that an operation reaches, forks there, and repeats the operation in the child.

Usage: every_fork.py URL FORM FORKER TELEMETRY [OPERATION...]

With the FORKER `main`, the main thread forks while the operation's thread, or one of quorlock's, is stopped. With `same`, the operation's
thread forks itself, as a signal handler does. Each line is used once. This prints the number of forks, and then the first problems.
"""
# mypy: ignore-errors

import asyncio
import faulthandler
import gc
import logging
import os
import queue
import sys
import threading
import time
import traceback
import warnings

import fork_operations
from opentelemetry.metrics import NoOpMeter, NoOpMeterProvider
from tables import FORMS, HANG, Bench, Case, both_forms, done

import quorlock
from quorlock import telemetry

PACKAGE = os.path.dirname(quorlock.__file__)
EXTRA = {form: variables["OPERATIONS"] for form, variables in both_forms(fork_operations).items()}


class Metrics(NoOpMeterProvider):
    """Keeps quorlock's callbacks. The SDK would hold its own mutex while it calls them, which a child would inherit."""

    def __init__(self):
        self.callbacks = []

    def get_meter(self, name, *_):
        meter = NoOpMeter(name)
        meter.create_observable_counter = meter.create_observable_up_down_counter = lambda _, callbacks, *__: self.callbacks.extend(callbacks)
        return meter

    def collect(self):
        return [list(callback(None)) for callback in self.callbacks]


class Enumeration:
    def __init__(self, url, form, forker):
        self.url, self.form, self.forker, self.metrics = url, form, forker, Metrics()
        self.lines, self.forks, self.problems, self.stops = set(), 0, [], queue.SimpleQueue()
        # As in a service, these are at module level, and the child uses its parent's.
        self.parent = Bench(form, url)
        self.client = self.parent.client()
        self.operation, self.pid, self.locals = None, os.getpid(), threading.local()

    async def perform(self, operation):
        async with Bench(self.form, self.url) as bench:
            case = Case(bench)
            # An asyncio connection cannot move to another loop.
            if self.form == "blocking":
                case.redis_py = self.parent.redis_py
            await done(operation(self.client, case))
            self.metrics.collect()

    def trace(self, frame, event, _):
        code = frame.f_code
        if self.problems or os.getpid() != self.pid or not code.co_filename.startswith(PACKAGE):
            return None
        if event == "line" and self.operation is not None and (line := (code.co_filename, frame.f_lineno)) not in self.lines:
            self.lines.add(line)
            place = f"{self.operation.__name__} at {code.co_filename.removeprefix(PACKAGE)}:{frame.f_lineno}"
            if self.forker == "same":
                self.fork(place, self.operation)
            else:
                self.stops.put((place, self.operation, forked := threading.Event()))
                forked.wait()
        return self.trace

    def fork(self, place, operation, forked=None):
        self.forks += 1
        if (child := os.fork()) == 0:
            status = 1
            try:
                faulthandler.dump_traceback_later(HANG, exit=True)
                asyncio.run(self.perform(operation))
                status = 0
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(status)
        if forked is not None:
            forked.set()
        # A child can also hang inside `os.fork`, before it sets its own limit.
        end = time.monotonic() + 2 * HANG
        while not (ended := os.waitpid(child, os.WNOHANG))[0]:
            if time.monotonic() > end:
                os.kill(child, 9)
            time.sleep(0.002)
        if ended[1]:
            self.problems.append(f"{place}: the child hung or failed")

    def work(self, operation):
        # A child frees the locals of its parent's other threads before it runs any fork hook.
        self.locals.client = self.parent.client()
        self.operation = operation
        sys.settrace(self.trace)
        try:
            asyncio.run(self.perform(operation))
        except BaseException:
            self.problems.append(f"{operation.__name__} failed in the parent: {traceback.format_exc()}")
        finally:
            sys.settrace(None)
            self.stops.put(None)

    def run(self, operation):
        threading.Thread(target=self.work, args=[operation]).start()
        while (stop := self.stops.get()) is not None:
            self.fork(*stop)


def main(url, form, forker, with_telemetry, *names):
    warnings.simplefilter("ignore")
    logging.basicConfig(level=logging.DEBUG, handlers=[logging.NullHandler()])
    enumeration = None
    if forker == "main":
        threading.settrace(lambda *event: enumeration and enumeration.trace(*event))
    enumeration = Enumeration(url, form, forker)
    if with_telemetry == "True":
        telemetry.instrument(names=True, meter_provider=enumeration.metrics)
    operations = FORMS[form] | EXTRA[form]
    gc.freeze()  # Otherwise each child's collections would copy the whole heap.
    for name in names or operations:
        enumeration.run(operations[name])
        if enumeration.problems:
            break
    print(enumeration.forks, *enumeration.problems, sep="\n", flush=True)
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
