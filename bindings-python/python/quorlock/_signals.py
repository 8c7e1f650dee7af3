"""Signals: the opt-in that releases leases when one ends the process, and calls from a handler."""

import inspect
import signal
import sys

from . import _quorlock


def in_handler() -> bool:
    """Return whether a signal handler is running. This decides only whether `close` waits, and never frees a lock.

    A handler is recognized by its code, or by its argument: the frame that it has interrupted. It may have uninstalled
    itself, or deleted that argument.
    """
    handlers = (signal.getsignal(number) for number in signal.valid_signals())
    codes = [getattr(getattr(handler, "func", handler), "__code__", None) for handler in handlers if callable(handler)]
    frame = sys._getframe(1)
    while (interrupted := frame.f_back) is not None:
        code = frame.f_code
        if code in codes:
            return True
        # Reading a frame's variables keeps them alive until it returns, so skip those that cannot be a handler.
        if code.co_argcount >= 2 or code.co_flags & inspect.CO_VARARGS:
            names, varargs, _, values = inspect.getargvalues(frame)
            rest = values.get(varargs) if varargs else None
            if any(value is interrupted for value in (*map(values.get, names), *(rest if isinstance(rest, tuple) else ()))):
                return True
        frame = interrupted
    return False


def release_on_signal() -> None:
    """Release this process's leases when SIGTERM or SIGHUP ends it. By default they are left to their TTL.

    Child processes and database statements outlive the process, and then run beside the next holder. Use this in development, or for
    work that is protected by fencing tokens. For graceful shutdown, handle the signal and call `Client.close(drain=...)`.

    It covers SIGINT too if that has the default action instead of raising `KeyboardInterrupt`. A signal that the program handles or
    ignores is left alone, and a later `signal.signal` takes precedence. The locks become free 0.6 s after the signal. The environment
    variable `QUORLOCK_RELEASE_ON_SIGNAL=1` does the same. It has no effect on Windows.

    Raises:
        UnavailableError: The system has no thread, descriptor or timer to spare.
        InvalidArgumentError: One of quorlock's environment variables has a bad value.
    """
    _quorlock.release_on_signal()
