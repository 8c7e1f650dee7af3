"""Starts the `quorlock` command without importing the Python API, which takes longer than the command needs to acquire a lock."""

import importlib.util
import sys


def main() -> int:
    if "quorlock" not in sys.modules and (spec := importlib.util.find_spec("quorlock")) is not None:
        # The package's modules can now be imported although its `__init__.py` has not run.
        sys.modules["quorlock"] = importlib.util.module_from_spec(spec)
    from quorlock.__main__ import main

    return main(__name__)
