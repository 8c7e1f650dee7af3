"""Starts the `quorlock` command without importing the Python API, which takes longer than the command needs to acquire a lock."""

import importlib.util
import sys


def _add_package_without_running_it() -> None:
    """Make the package's modules importable. Its `__init__.py` runs only if the process uses the API too."""
    spec = importlib.util.find_spec("quorlock")
    if spec is None or (loader := spec.loader) is None:
        return
    package = sys.modules["quorlock"] = importlib.util.module_from_spec(spec)

    def run_and_get(name: str) -> object:
        del vars(package)["__getattr__"]
        loader.exec_module(package)
        return getattr(package, name)

    vars(package)["__getattr__"] = run_and_get


def main() -> int:
    if "quorlock" not in sys.modules:
        _add_package_without_running_it()
    from quorlock.__main__ import main

    return main(__name__)
