"""A normal exit releases the lock `main` after the program's own cleanup, and leaves the lock `busy` of a running thread to its TTL."""

import pytest
from bed import Bed
from programs import BIN, PYTHON, Start


def held(bed: Bed) -> list[str]:
    return [name for name in ("main", "busy") if bed.cmd(0, "EXISTS", f"lock:{{{name}}}")]


@pytest.mark.parametrize("how", ["drop", "forget"])
def test_rust_releases_at_exit(start: Start, bed: Bed, url: str, how: str) -> None:
    assert start(BIN / "windows-holder.exe", url, how).ends() == (0, "", "")
    assert held(bed) == ["busy"]


def test_rusts_process_exit_neither_releases_nor_hangs(start: Start, bed: Bed, url: str) -> None:
    assert start(BIN / "windows-holder.exe", url, "exit").ends() == (3, "", "")
    assert held(bed) == ["main", "busy"]


@pytest.mark.parametrize(("how", "status"), [("return", 0), ("exit", 3)])
def test_c_with_the_dll_releases_at_exit(start: Start, bed: Bed, url: str, how: str, status: int) -> None:
    assert start(BIN / "c-holder.exe", url, how).ends() == (status, "held", "")
    assert held(bed) == ["busy"]


def test_exit_process_in_c_neither_releases_nor_hangs(start: Start, bed: Bed, url: str) -> None:
    assert start(BIN / "c-holder.exe", url, "ExitProcess").ends()[0] == 3
    assert held(bed) == ["main", "busy"]


def test_the_dll_stays_loaded_and_releases_in_a_program_with_the_universal_c_runtime(start: Start, bed: Bed, url: str) -> None:
    code = f"""import _ctypes, ctypes
dll, client = ctypes.CDLL({str(BIN / "quorlock.dll")!r}), ctypes.c_void_p()
assert dll.quorlock_client_new((ctypes.c_char_p * 1)({url.encode()}), ctypes.c_size_t(1), None, ctypes.byref(client)) == 0
assert dll.quorlock_client_acquire(client, b"main", None, ctypes.byref(ctypes.c_void_p())) == 0
_ctypes.FreeLibrary(dll._handle)
print(bool(ctypes.windll.kernel32.GetModuleHandleW("quorlock.dll")))"""
    assert start(*PYTHON, code).ends() == (0, "True", "")
    assert bed.cmd(0, "GET", "lock:{main}:fence") and held(bed) == []


@pytest.mark.parametrize(("end", "status"), [("pass", 0), ("raise SystemExit(3)", 3), ("1 / 0", 1), ("os._exit(4)", 4)])
def test_python_releases_at_exit(start: Start, bed: Bed, url: str, end: str, status: int) -> None:
    code = f"""import atexit, os, threading
atexit.register(lambda: print(lease.held))
import quorlock
client, acquired = quorlock.Client({url!r}, server_timeout=5), threading.Event()
threading.Thread(target=lambda: (client.acquire("busy"), acquired.set(), threading.Event().wait()), daemon=True).start()
acquired.wait()
lease = client.acquire("main")
{end}"""
    expected = ("", ["main", "busy"]) if "_exit" in end else ("True", ["busy"])
    assert (*start(*PYTHON, code).ends()[:2], held(bed)) == (status, *expected)


@pytest.mark.parametrize(
    ("end", "status"), [("", 0), ("process.exit(3)", 3), ("setImmediate(() => { throw new Error() })", 1), ("throw new Error()", 1)]
)
def test_node_releases_at_exit(start: Start, bed: Bed, url: str, end: str, status: int) -> None:
    code = f"""new (require('quorlock').Client)('{url}', {{ serverTimeout: 5000 }}).acquire('main').then((lease) => {{
      process.on('exit', () => require('fs').writeSync(1, String(lease.held)))
      {end}
    }})"""
    assert start("node", "-e", code).ends()[:2] == (status, "true")
    assert held(bed) == []


def test_node_survives_a_worker_that_was_alone_in_loading_the_addon(start: Start, bed: Bed, url: str) -> None:
    work = f"new (require('quorlock').Client)('{url}', {{ serverTimeout: 5000 }}).acquire('main')"
    # Node unloads a worker's addons. The runtime thread wakes at least once a second, and would crash in the unmapped code.
    code = f"new (require('worker_threads').Worker)({work!r}, {{ eval: true }}).on('exit', () => setTimeout(console.log, 1500, 'alive'))"
    assert start("node", "-e", code).ends()[:2] == (0, "alive")
    assert bed.cmd(0, "GET", "lock:{main}:fence") and held(bed) == []
