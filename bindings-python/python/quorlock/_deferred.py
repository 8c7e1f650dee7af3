"""Imports the blocking modules that a plain lock does not need when they are first used.

They and their dependencies, such as `inspect` and `dataclasses`, take longer to import than the rest of the package. Nothing that
acquires, releases or closes may be deferred, because that code also runs in signal handlers.
"""

import contextlib
import importlib
import os
import sys
from types import ModuleType
from typing import Any

_declared: set[str] = set()
# `sys.modules` is emptied before the last finalizers run.
_loaded: dict[str, ModuleType] = {}


def load(name: str) -> ModuleType:
    """Return a module of this package."""
    if name not in _loaded:
        _loaded[name] = importlib.import_module(f".{name}", __package__)
    return _loaded[name]


class Module:
    """Stands in for a module of this package. Quote the annotations that use it."""

    def __init__(self, name: str) -> None:
        self.__name = name
        _declared.add(name)

    def __getattr__(self, name: str) -> Any:
        # Tools such as doctest probe every global for special attributes.
        if name.startswith("__"):
            raise AttributeError(name)
        value = vars(self)[name] = getattr(load(self.__name), name)
        return value


def load_all() -> None:
    """Import every deferred module, before a phase in which imports do not work."""
    for name in sorted(_declared):
        # The program may have lost access to the files. That matters only if it uses the module.
        with contextlib.suppress(ImportError, OSError):
            load(name)


# A child would wait forever for an import that another thread of its parent had begun.
if sys.platform != "win32":
    os.register_at_fork(before=load_all)
