"""Errors for calls in the style of redis-py's Lock, which say how to write the same thing with quorlock."""

import functools
from collections.abc import Callable, Mapping
from typing import Any, Never, NoReturn

from ._errors import InvalidArgumentError

_USE_URL = 'pass a URL such as "redis://user:password@host:6379/0", or use from_redis() with your redis-py client'
_ON_THE_LOCK = "pass it to client.lock() or client.acquire()"
_KEYWORDS = {
    "timeout": "use ttl= for the lock's expiry, or wait= for how long to wait for it",
    "blocking": "use try_acquire() or wait=0 instead of blocking=False; waiting is the default",
    "blocking_timeout": "use wait=",
    "expire": "use ttl=",
    "auto_release_time": "use ttl=",
    "auto_renewal": "use renew=, which is on by default",
    "sleep": "waiters are woken when the lock is free, so there is no polling interval",
    "thread_local": "any thread can release a lease, so there is nothing to set",
    "token": "use lease.export() and client.adopt() to pass a lock to another process",
    "reentrant": "only locks, multi-locks and read-write locks can be reentrant",
}
_ACQUIRE_KEYWORDS = {
    **_KEYWORDS,
    **dict.fromkeys(["ttl", "wait", "renew", "max_hold", "label", "reentrant", "within"], _ON_THE_LOCK),
    **dict.fromkeys(["timeout", "blocking_timeout"], f"use wait=, and {_ON_THE_LOCK}"),
}
_CLIENT_KEYWORDS = {
    **dict.fromkeys(["host", "port", "db", "ssl", "unix_socket_path", "connection_pool", "url"], _USE_URL),
    **dict.fromkeys(["socket_timeout", "socket_connect_timeout"], "use server_timeout="),
    "timeout": "use ttl= for a lock's expiry, wait= for how long to wait for it, or server_timeout= for one request",
}
_LEASE_METHODS = {
    "release": "release()",
    "extend": "extend(ttl)",
    "reacquire": "extend()",
    "owned": "held",
}


def reject_keywords(function: str, unknown: Mapping[str, object], advice: Mapping[str, str] = _KEYWORDS) -> None:
    """Raise Python's TypeError for the first of the `unknown` keyword arguments, with advice if there is any."""
    for keyword in unknown:
        message = f"{function}() got an unexpected keyword argument {keyword!r}"
        raise TypeError(f"{message}: {advice[keyword]}" if keyword in advice else message)


def reject_acquire_keywords(function: str, unknown: Mapping[str, object]) -> None:
    """Do the same for a lock's `acquire` and `try_acquire`, which take no options."""
    reject_keywords(function, unknown, _ACQUIRE_KEYWORDS)


def missing_lock_attribute(lock: object, name: str) -> NoReturn:
    """Raise the AttributeError for an attribute that a lock does not have."""
    message = f"{type(lock).__name__!r} object has no attribute {name!r}"
    if name in _LEASE_METHODS:
        message += f": keep the lease, as in lease = lock.acquire(), and use lease.{_LEASE_METHODS[name]}"
        if name == "release":
            message += '. If a library such as Dask makes this call, pass it a wrapper: see "Lock objects" in the manual'
    elif name == "locked":
        message += ": use client.inspect(name).held"
    raise AttributeError(message, name=name, obj=lock)


class AsyncOnly:
    """Explains a plain `with` on an asyncio lock or lease. The type of `self` makes type checkers reject it too."""

    __slots__ = ()

    def __enter__(self: Never) -> NoReturn:  # type: ignore[misc]
        raise TypeError(f"{type(self).__name__} needs `async with`; in blocking code, use quorlock.Client")

    def __exit__(self, *_: object) -> None:
        """Python looks this up before it calls `__enter__`."""


def checks_client_arguments[**P](init: Callable[P, None]) -> Callable[P, None]:
    """Decorate a client's constructor so that it explains redis-py's connection arguments."""

    @functools.wraps(init)
    def checked(*args: P.args, **kwargs: P.kwargs) -> None:
        client = type(args[0]).__name__
        reject_keywords(client, {key: None for key in kwargs if key in _CLIENT_KEYWORDS}, _CLIENT_KEYWORDS)
        urls: Any = args[1] if len(args) > 1 else kwargs.get("urls")
        for url in urls if isinstance(urls, list | tuple | set) else [urls]:
            # Iterating over a redis-py client would send GET 0 to its server.
            if hasattr(type(url), "execute_command") or hasattr(type(url), "get_connection"):
                advice = f"must be a URL; to use a redis-py client's settings, call {client}.from_redis(client)"
                raise InvalidArgumentError(f"urls = {type(url).__name__}: {advice}")
        init(*args, **kwargs)

    return checked
