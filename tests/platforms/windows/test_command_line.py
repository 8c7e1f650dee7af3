"""The `quorlock` command on Windows, where a job object keeps the command and its descendants within the lease."""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from bed import Bed, until
from programs import BUILDS, INTERRUPTED, NODE_MODULES, PYTHON, QUORLOCK, Process, Start, children, suspended, watch

KEY = "lock:{job}"
SLEEP = "import os, time; print(os.getpid()); time.sleep(300)"
# The child has neither our console nor our process group, as a daemon would.
DETACH = f"""import subprocess, sys
flags = subprocess.DETACHED_PROCESS | subprocess.CREATE_NEW_PROCESS_GROUP
child = subprocess.Popen([sys.executable, "-u", "-c", {SLEEP!r}], creationflags=flags, stdout=subprocess.PIPE)
print(int(child.stdout.readline()))
"""
each_build = pytest.mark.parametrize("build", BUILDS)


def start_tree(start: Start, *flags: str, build: str = "binary") -> tuple[Process, Callable[[], bool]]:
    """Run a command that has a detached child. The function tells whether both have exited."""
    job = start(*BUILDS[build], "run", "job", *flags, "--", *PYTHON, f"exec(bytes.fromhex('{(DETACH + SLEEP).encode().hex()}'))")
    exited = [watch(job.line()), watch(job.line())]
    return job, lambda: all(has_exited() for has_exited in exited)


def holder_pid(start: Start) -> int:
    return int(json.loads(start(QUORLOCK, "status", "job", "--json").ends()[1])["holder"]["pid"])


@each_build
def test_the_command_gets_its_arguments_stdin_and_fence(start: Start, bed: Bed, build: str, tmp_path: Path) -> None:
    (tmp_path / "show.py").write_text(
        "import json, os, sys\n"
        "print(json.dumps([sys.argv[1:], os.environ['QUORLOCK_NAME'], os.environ['QUORLOCK_FENCE']]), flush=True)\n"
        "print(input())\n"
        "sys.exit(7)\n"
    )
    words = ["two words", "", "größe", "C:\\dir\\"]
    job = start(*BUILDS[build], "run", "job", "--", PYTHON[0], "show.py", *words)
    assert json.loads(job.line()) == [words, "job", bed.cmd(0, "GET", f"{KEY}:fence")]
    assert bed.cmd(0, "EXISTS", KEY)
    assert job.ends("typed\n") == (7, "typed", "")
    assert not bed.cmd(0, "EXISTS", KEY)


@each_build
def test_the_command_keeps_its_quoting(url: str, build: str, tmp_path: Path) -> None:
    show = tmp_path / "show.py"
    show.write_text("import ctypes; get = ctypes.windll.kernel32.GetCommandLineW; get.restype = ctypes.c_wchar_p; print(get())")
    typed = r'''"error" DIR="C:\a b" "type "a  b.txt"" "C:\dir\\" say\"so ""'''
    line = subprocess.list2cmdline([*BUILDS[build], "run", "job", "--", PYTHON[0], show])
    assert subprocess.run(f"{line} {typed}", input="", capture_output=True, text=True).stdout.strip().endswith(f" {typed}")


def test_a_missing_separator_is_explained(start: Start) -> None:
    status, output, errors = start(QUORLOCK, "run", "job", "cmd", "/c", "echo ran").ends()
    assert (status, output) == (64, "") and "write '--' in quotes" in errors


def test_the_npm_shims_run_node_and_not_sh() -> None:
    shim = (NODE_MODULES / ".bin/quorlock.cmd").read_text()
    assert 'SET "_prog=node"' in shim and shim.endswith('"%_prog%"  "%dp0%\\..\\quorlock\\cli.js" %*\n')
    assert '& "node$exe"' in (NODE_MODULES / ".bin/quorlock.ps1").read_text()


@each_build
def test_a_killed_quorlock_takes_all_descendants_with_it(start: Start, bed: Bed, build: str) -> None:
    _, exited = start_tree(start, build=build)
    holder = holder_pid(start)
    guard_and_command = [watch(str(pid)) for pid in children(holder)]
    assert len(guard_and_command) == 2 and not exited()
    os.kill(holder, 9)
    until(lambda: exited() and all(has_exited() for has_exited in guard_and_command), 10)
    assert bed.cmd(0, "EXISTS", KEY)


@each_build
def test_the_job_of_a_suspended_quorlock_ends_before_its_lease(start: Start, bed: Bed, build: str) -> None:
    job, exited = start_tree(start, "--ttl", "6s", build=build)
    with suspended(holder_pid(start)):
        assert not exited()
        until(exited, 20)
        assert bed.cmd(0, "EXISTS", KEY)
    status, _, errors = job.ends()
    assert status == 76 and "stopping the job" in errors


def test_the_job_ends_when_its_guard_is_killed(start: Start) -> None:
    job = start(QUORLOCK, "run", "job", "--", *PYTHON, SLEEP)
    (guard,) = {int(job.line())} ^ set(children(job.pid))
    os.kill(guard, 9)
    status, _, errors = job.ends()
    assert status == 76 and "the guard process was killed" in errors


def test_the_guard_starts_in_a_virtual_environment_and_ignores_the_current_directory(start: Start, tmp_path: Path) -> None:
    # Wine 8.0 lacks CopyFile2, and shutil copies by itself without it.
    create = "import _winapi, venv; del _winapi.CopyFile2; venv.create('my env', system_site_packages=True)"
    assert start(*PYTHON, create).ends()[0] == 0
    (tmp_path / "quorlock.py").write_text("raise SystemExit(3)")
    python = tmp_path / "my env/Scripts/python.exe"
    assert start(python, "-P", "-m", "quorlock", "run", "job", "--", "cmd", "/c", "echo ran").ends() == (0, "ran", "")


@pytest.mark.parametrize("status", [256, 0xC0000005])
def test_a_status_above_255_is_not_cut_short(start: Start, bed: Bed, status: int) -> None:
    job = start(QUORLOCK, "run", "job", "--once=1h", "--", *PYTHON, f"import _winapi; _winapi.ExitProcess({status})")
    assert job.ends() == (status, "", "")
    assert start(QUORLOCK, "run", "job", "--once=1h", "--", "cmd", "/c", "echo again").ends() == (0, "again", "")
    assert start(QUORLOCK, "run", "job", "--once=1h", "--skip", "--", "cmd", "/c", "echo third").ends() == (0, "", "")


def test_the_command_never_runs_without_the_lock(start: Start, bed: Bed) -> None:
    echo = ("--", "cmd", "/c", "echo ran")
    holder = start(QUORLOCK, "run", "job", "--shared", "--", *PYTHON, "print('holding'); input()")
    assert holder.line() == "holding"
    assert start(QUORLOCK, "run", "job", *echo).ends()[:2] == (75, "")
    assert start(QUORLOCK, "run", "job", "--permits", "2", *echo).ends()[:2] == (0, "ran")
    waiter = start(QUORLOCK, "run", "job", "--wait", "forever", *echo)
    assert holder.ends("\n")[0] == 0
    assert waiter.ends() == (0, "ran", "")
    bed.ask("kill", 0)
    status, output, errors = start(QUORLOCK, "run", "job", *echo).ends()
    assert (status, output) == (69, "") and "connection refused" in errors


def test_background_processes_keep_the_lock(start: Start, bed: Bed) -> None:
    job = start(QUORLOCK, "run", "job", "--ttl", "6s", "--", *PYTHON, DETACH + "import os; print(os.getpid()); input()")
    child, command_exited = job.line(), watch(job.line())
    print(file=job.stdin, flush=True)
    until(command_exited, 10)
    # A renewal shows that quorlock has outlived its command.
    bed.ask("monitor", 0, "start")
    until(lambda: bed.ask("monitor", 0, "calls") != "0", 10)
    assert job.poll() is None and bed.cmd(0, "EXISTS", KEY)
    os.kill(int(child), 9)
    assert job.ends() == (0, "", "")
    assert not bed.cmd(0, "EXISTS", KEY)


def test_a_descendant_cannot_break_away(start: Start) -> None:
    code = "import subprocess; subprocess.run(['cmd', '/c', 'echo escaped'], creationflags=subprocess.CREATE_BREAKAWAY_FROM_JOB)"
    status, output, errors = start(QUORLOCK, "run", "job", "--", *PYTHON, code).ends()
    assert (status, output) == (1, "") and "PermissionError" in errors


def test_the_job_ends_before_a_lease_that_cannot_be_renewed(start: Start, bed: Bed, url: str) -> None:
    os.environ["QUORLOCK_URL"] = bed.ask("proxy", 0)
    job, exited = start_tree(start, "--ttl", "6s")
    bed.ask("proxy-set", 0, "refuse")
    until(exited, 20)
    assert bed.cmd(0, "EXISTS", KEY)
    status, _, errors = job.ends()
    assert status == 76 and "the lease cannot be renewed" in errors


def test_a_broken_lock_ends_the_job(start: Start) -> None:
    job, exited = start_tree(start, "--ttl", "6s")
    assert start(QUORLOCK, "break", "job", "--yes").ends()[0] == 0
    assert job.ends()[0] == 76
    until(exited)


def test_max_time_ends_the_job_and_releases(start: Start, bed: Bed) -> None:
    status, _, errors = start(QUORLOCK, "run", "job", "--max-time", "1s", "--", *PYTHON, SLEEP).ends()
    assert status == 124 and "--max-time 1s" in errors
    assert not bed.cmd(0, "EXISTS", KEY)


def test_kill_after_is_refused(start: Start) -> None:
    status, output, errors = start(QUORLOCK, "run", "job", "--max-time", "1m", "--kill-after", "1s", "--", "cmd", "/c", "echo ran").ends()
    assert (status, output) == (64, "") and "--kill-after" in errors and "not available on Windows" in errors


def test_commands_are_found_as_in_a_shell(start: Start, bed: Bed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tools = tmp_path / "my tools"
    tools.mkdir()
    (tools / "task.v2").write_text("#!/bin/sh\n")
    (tools / "task.v2.cmd").write_text("@echo %QUORLOCK_NAME% %~1\n@exit /b 5\n")
    (tools / "locked.exe").mkdir()
    assert start(QUORLOCK, "run", "job", "--", "task.v2").ends()[0] == 127
    monkeypatch.setenv("PATH", str(tools), prepend=";")
    for name in ["task.v2", "TASK.V2.CMD", r".\my tools\task.v2", "my tools/task.v2.cmd"]:
        assert start(QUORLOCK, "run", "job", "--", name, "a b").ends() == (5, "job a b", ""), name
    assert start(QUORLOCK, "run", "job", "--", tools / "locked.exe").ends()[0] == 126
    (tmp_path / "here.bat").write_text("@echo ran\n")
    (tmp_path / "here.ps1").write_text("echo ran\n")
    for name, expected, hint in [(r".\gone.bat", 127, "not found"), ("here.bat", 127, r"write .\here.bat"), (r".\here.ps1", 126, "interpreter")]:
        status, output, errors = start(QUORLOCK, "run", "job", "--", name).ends()
        assert (status, output) == (expected, "") and hint in errors, errors
    assert not bed.cmd(0, "EXISTS", KEY)


@each_build
def test_ctrl_c_lets_the_command_clean_up_under_the_lock(start: Start, bed: Bed, build: str) -> None:
    code = "import time\ntry:\n print('working')\n while True: time.sleep(0.05)\nexcept KeyboardInterrupt:\n print('cleaning up'); input(); raise"
    job = start(*BUILDS[build], "run", "job", "--", *PYTHON, code)
    assert job.line() == "working"
    job.press_ctrl_c()
    assert job.line() == "cleaning up"
    assert bed.cmd(0, "EXISTS", KEY)
    assert job.ends("\n")[0] == INTERRUPTED
    assert not bed.cmd(0, "EXISTS", KEY)


def test_ctrl_c_ends_a_wait(start: Start, bed: Bed) -> None:
    assert start(QUORLOCK, "run", "job", "--", *PYTHON, SLEEP).line()
    waiter = start(QUORLOCK, "run", "job", "--wait", "forever", "--", "cmd", "/c", "echo ran")
    until(lambda: bed.cmd(0, "ZCARD", f"{KEY}:queue"), 20)
    waiter.press_ctrl_c()
    assert waiter.ends() == (INTERRUPTED, "", "")
    assert not bed.cmd(0, "ZCARD", f"{KEY}:queue")


def test_ctrl_c_ends_watch_inside_python(start: Start) -> None:
    watcher = start(*BUILDS["wheel"], "watch", "job")
    assert watcher.line().endswith("job: free")
    watcher.press_ctrl_c()
    assert watcher.ends() == (INTERRUPTED, "", "")
