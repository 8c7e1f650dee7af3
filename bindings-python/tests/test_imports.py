"""What a program imports, which decides how soon it holds its first lock."""

import ast
import inspect
import subprocess
import sys
import textwrap
import typing
from pathlib import Path

import quorlock


def output_of(code: str, *arguments: str) -> str:
    done = subprocess.run([sys.executable, "-c", textwrap.dedent(code), *arguments], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


def test_a_plain_lock_imports_nothing_slow_and_nothing_late(url: str) -> None:
    code = """
        import sys
        at_start = set(sys.modules)
        import quorlock
        imported = set(sys.modules)
        with quorlock.Client(sys.argv[1]) as client:
            with client.lock("a", reentrant=True), client.lock("a", reentrant=True):
                quorlock.current_lease().extend()
            client.try_acquire("a").release()
            client.close(drain=1)
        print({"asyncio", "inspect", "dataclasses", "json", "concurrent"} & imported - at_start, sys.modules.keys() - imported)
    """
    assert output_of(code, url) == "set() set()"


def test_no_blocking_feature_imports_asyncio(url: str) -> None:
    code = """
        import sys, quorlock, quorlock.sql
        quorlock._deferred.load_all()
        [getattr(quorlock, name) for name in quorlock.__all__ if not name.startswith("Async")]
        with quorlock.Client(sys.argv[1], credentials=lambda: "unused"):
            pass
        with quorlock.Client(sys.argv[1]) as client:
            client.locked("a")(lambda: 1)()
            client.run_once("b", keep=1).run(lambda lease: "done")
        print("asyncio" in sys.modules)
    """
    assert output_of(code, url) == "False"


def test_a_loop_is_found_if_asyncio_is_imported_after_the_first_lock(url: str) -> None:
    code = """
        import logging, sys, quorlock
        logging.disable()
        client = quorlock.Client(sys.argv[1])
        client.acquire("a").release()
        import asyncio

        async def hold():
            with client.lock("a"):
                await asyncio.sleep(0)

        async def main():
            print([type(each).__name__ for each in await asyncio.gather(hold(), hold(), return_exceptions=True)])

        asyncio.run(main())
    """
    assert output_of(code, url) == "['NoneType', 'DeadlockError']"


def test_a_finalizer_can_be_the_first_to_use_a_feature(url: str) -> None:
    code = """
        import os, sys, quorlock

        class Report:
            def __init__(self):
                self.client, self.write = quorlock.Client(sys.argv[1]), os.write

            def __del__(self):
                self.write(1, b"%d %d" % (self.client.stats().acquired, self.client.rate_limit("r", 2, 60).take().remaining))

        report = Report()
    """
    assert output_of(code, url) == "0 1"


def test_a_finalizer_can_read_the_statistics_of_a_closed_client(url: str) -> None:
    code = """
        import os, sys, quorlock

        class Report:
            def __del__(self, write=os.write):
                write(1, b"%d" % self.client.stats().acquired)

        report = Report()
        with quorlock.Client(sys.argv[1]) as report.client, report.client.lock("a"):
            pass
    """
    assert output_of(code, url) == "1"


def test_a_forked_child_has_nothing_left_to_import() -> None:
    code = """
        import os, sys, quorlock
        if os.fork() == 0:
            os._exit("quorlock._sync_scheduled" not in sys.modules)
        print(os.wait()[1])
    """
    assert output_of(code) == "0"


def test_deferred_names_behave_like_imported_ones() -> None:
    code = """
        import pickle, quorlock
        assert set(quorlock.__all__) <= set(dir(quorlock))
        assert not any(hasattr(quorlock, name) for name in ("missing", "_missing", "_a.b", "__wrapped__"))
        assert pickle.loads(b"cquorlock._rate_limit\\nDecision\\n.") is quorlock.Decision
        assert quorlock._async.AsyncClient is quorlock.AsyncClient
        from quorlock import *
    """
    assert output_of(code) == ""
    for _, method in inspect.getmembers(quorlock.Client, inspect.isfunction):
        typing.get_type_hints(method)
    assert typing.get_type_hints(quorlock.Client.inspect)["return"] is quorlock.LockInfo


def test_type_checkers_see_the_same_deferred_names() -> None:
    (branch,) = (node for node in ast.parse(Path(quorlock.__file__).read_text()).body if isinstance(node, ast.If))
    declared = {node.module: [alias.name for alias in node.names] for node in branch.body if isinstance(node, ast.ImportFrom)}
    assert declared == vars(quorlock)["_DEFERRED"]


def test_the_command_does_not_import_the_python_api() -> None:
    code = """
        import sys, _quorlock_command
        print(_quorlock_command.main(), {"logging", "quorlock._sync"} & sys.modules.keys())
    """
    assert output_of(code, "--version").endswith("0 set()")
