"""What a program imports, which decides how soon it holds its first lock."""

import inspect
import subprocess
import sys
import textwrap
import typing

import quorlock


def output_of(code: str, *arguments: str) -> str:
    done = subprocess.run([sys.executable, "-c", textwrap.dedent(code), *arguments], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


def test_a_blocking_program_imports_no_asyncio_and_nothing_late(url: str) -> None:
    code = """
        import sys, quorlock.sql
        from quorlock import *
        imported = set(sys.modules)
        with Client(sys.argv[1], credentials=lambda: "unused"):
            pass
        with Client(sys.argv[1]) as client:
            with client.lock("a", reentrant=True), client.lock("a", reentrant=True):
                current_lease().extend()
            client.locked("a")(lambda: 1)()
            client.run_once("b", keep=1, codec="json").run(lambda lease: ["done"])
            client.scheduled("c", every=60).run(lambda run: None)
            client.rate_limit("r", 2, 60).take()
            client.ping(), client.stats(), client.status("a")
            client.close(drain=1)
        print("asyncio" in sys.modules, sys.modules.keys() - imported)
    """
    assert output_of(code, url) == "False set()"


def test_a_program_without_django_loads_no_support_for_it(url: str) -> None:
    code = """
        import sys, quorlock.sql
        with quorlock.Client(sys.argv[1]) as client, client.lock("a"):
            client.run_once("b", keep=1).run(lambda lease: None)
        print([name for name in sys.modules if name.startswith("quorlock._django.")])
    """
    assert output_of(code, url) == "[]"


def test_an_async_program_imports_nothing_late(url: str) -> None:
    code = """
        import sys, quorlock
        client = quorlock.AsyncClient(sys.argv[1])
        import asyncio

        async def main():
            imported = set(sys.modules)
            async with client, client.lock("a"):
                await client.ping()
            print(sys.modules.keys() - imported)

        asyncio.run(main())
    """
    assert output_of(code, url) == "set()"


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


def test_the_annotations_of_the_async_classes_can_be_evaluated() -> None:
    for kind in (quorlock.AsyncClient, quorlock.AsyncLock, quorlock.AsyncLease):
        for _, method in inspect.getmembers(kind, inspect.isfunction):
            typing.get_type_hints(method)
    assert typing.get_type_hints(quorlock.AsyncClient.inspect)["return"] is quorlock.LockInfo


def test_the_command_does_not_import_the_python_api_until_it_is_used() -> None:
    code = """
        import sys, _quorlock_command
        print(_quorlock_command.main(), {"logging", "quorlock._sync"} & sys.modules.keys())
        from quorlock import Client
        print(Client.__name__)
    """
    assert output_of(code, "--version").endswith("0 set()\nClient")


def test_errors_match_after_a_second_import(url: str) -> None:
    """To find the module of `--cov=shop.orders`, coverage imports its package and then restores `sys.modules`."""
    code = """
        import pickle, sys
        from unittest import mock
        with mock.patch.dict(sys.modules):
            import quorlock as first
        import quorlock as second

        with second.Client(sys.argv[1], server_timeout=5) as holder, holder.lock("a"):
            for copy in (first, second):
                with copy.Client(sys.argv[1], server_timeout=5) as client:
                    try:
                        client.acquire("a", wait=0)
                    except copy.LockBusyError as error:
                        print(type(pickle.loads(pickle.dumps(error))) is copy.LockBusyError)
                    print(client.locked("a", wait=0, busy="skip")(lambda: "ran")())
        print(first is second)
    """
    assert output_of(code, url).split() == ["True", "None", "True", "None", "False"]
