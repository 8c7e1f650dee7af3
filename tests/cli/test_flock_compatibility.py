"""One table of behaviours that `quorlock run` shares with flock(1), run with flock and with each build of the command.

flock runs with --no-fork: it becomes the command, so it also shows what happens without any wrapper.
"""

import os
import shlex
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
from programs import Program, eventually

from .helpers import AWAIT_GO, BUILDS, IDLE, Start, build_param, interactive_shell, is_alive, state, write_script

# su moves its command to a new session. Only root can use it without a password; setsid has the same effect for other users.
IN_NEW_SESSION = "su -c" if os.getuid() == 0 else "setsid --wait sh -c"


@dataclass
class Wrapper:
    """flock, or one build of quorlock."""

    build: Path | None
    start: Start
    folder: Path

    def words(self, *flags: str, name: str = "job") -> list[str]:
        if self.build:
            return [str(self.build), "run", name, *flags, "--"]
        return ["flock", "--no-fork", "--conflict-exit-code=75", *([] if "-w" in flags else ["--nonblock"]), *flags, f"{name}.lock"]

    def line(self, *flags: str, name: str = "job") -> str:
        return shlex.join(self.words(*flags, name=name))

    def run(self, script: str, *flags: str) -> Program:
        return self.start(*self.words(*flags), "sh", "-c", script)

    def is_held(self) -> bool:
        status = self.run("true").exits(None).process.returncode
        assert status in (0, 75)
        return status == 75

    def go(self) -> None:
        (self.folder / "go").touch()

    def output(self, before: str, command: str) -> tuple[str, str]:
        """What a command prints in a bash that has run `before`: alone, and under the lock."""
        alone, locked = (self.start("bash", "-c", f"{before} {wrapper} {command}").exits().out for wrapper in ("", self.line()))
        return alone, locked


TABLE: list[Callable[[Wrapper], None]] = []


def row(behaviour: Callable[[Wrapper], None]) -> Callable[[Wrapper], None]:
    TABLE.append(behaviour)
    return behaviour


@row
def passes_streams_and_exit_status(wrapper: Wrapper) -> None:
    job = wrapper.run('read word; echo "out $word"; echo "err $word" >&2; yes | head -0; exit 3')
    job.type("typed\n")
    assert (job.exits(3).out, job.err) == ("out typed\n", "err typed\n")


@row
def readers_share_the_lock_and_exclude_a_writer(wrapper: Wrapper) -> None:
    readers = [wrapper.run(f"echo reading; {AWAIT_GO}; echo read >> log", "--shared") for _ in range(3)]
    for reader in readers:
        reader.expect("reading")
    assert wrapper.is_held()
    writer = wrapper.run("echo writing; read _; cat log", "-w", "60")
    wrapper.go()
    writer.expect("writing")
    wrapper.run("true", "-s").exits(75)
    writer.type("\n")
    assert writer.exits().out == "writing\nread\nread\nread\n"


@row
def background_processes_keep_the_lock(wrapper: Wrapper) -> None:
    work = shlex.quote(f"cd {wrapper.folder}; echo started; {AWAIT_GO}; echo finished >> log")
    job = wrapper.run(f"echo shell $$; sh -c {work} & timeout 100 sh -c {work} & {IN_NEW_SESSION} {work} &")
    job.expect("started.*started.*started")
    eventually(lambda: not is_alive(job.expect(r"shell (\d+)\n")[1]))
    assert wrapper.is_held()
    following = wrapper.run("cat log", "-w", "60")
    wrapper.go()
    assert following.exits().out == "finished\n" * 3
    job.exits()


@row
def background_processes_behind_su_keep_the_lock(wrapper: Wrapper) -> None:
    job = wrapper.run(f"{IN_NEW_SESSION} '(echo started; {AWAIT_GO}; echo finished > log) &'; echo shell $$")
    job.expect("started")
    eventually(lambda: not is_alive(job.expect(r"shell (\d+)\n")[1]))
    assert wrapper.is_held()
    following = wrapper.run("cat log", "-w", "60")
    wrapper.go()
    assert following.exits().out == "finished\n"


@row
def a_daemon_keeps_running_and_holds_nothing(wrapper: Wrapper) -> None:
    code = """
from subprocess import DEVNULL, Popen
import os
print(Popen(["sleep", "300"], start_new_session=True, stdout=DEVNULL, stderr=DEVNULL).pid, flush=True)
if os.fork() == 0:
    os.setsid()
    print(Popen(["sleep", "300"], stdout=DEVNULL, stderr=DEVNULL).pid)
"""
    session_leader, forked_twice = wrapper.start(*wrapper.words(), sys.executable, "-c", code).exits().out.split()
    assert not wrapper.is_held()
    assert is_alive(session_leader) and is_alive(forked_twice)


@row
def sigterm_reaches_only_the_command(wrapper: Wrapper) -> None:
    job = wrapper.run(f"trap 'echo draining; wait; exit 9' TERM; (echo working; {AWAIT_GO}; echo finished) & wait")
    job.expect("working")
    job.process.terminate()
    job.expect("draining")
    assert wrapper.is_held()
    wrapper.go()
    assert "finished" in job.exits(9).out


@row
def each_signal_arrives_once(wrapper: Wrapper) -> None:
    code = """
import signal
wanted = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGWINCH}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print("ready")
while True:
    print(signal.Signals(signal.sigwait(wanted)).name)
"""
    job, expected = wrapper.start(*wrapper.words(), sys.executable, "-c", code), "ready\n"
    job.expect(expected)
    for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1"):
        for send in (os.killpg, os.kill):
            # A duplicate would arrive before the SIGWINCH that follows.
            for sender, sent in ((send, name), (os.kill, "SIGWINCH")):
                sender(job.process.pid, signal.Signals[sent])
                expected += f"{sent}\n"
                job.expect(f".{{{len(expected)}}}")
                assert job.out == expected


@row
def dies_by_the_signal_that_killed_the_command(wrapper: Wrapper) -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        job = wrapper.run("echo ready; exec sleep 300")
        job.expect("ready")
        job.process.send_signal(number)
        job.exits(-number)


@row
def ctrl_c_stops_a_shell_loop(wrapper: Wrapper) -> None:
    loop = f"for host in a b; do {wrapper.line()} sed -u \"s/x/deploying $host/\"; done; echo continued"
    script = wrapper.start("bash", "-c", loop, terminal=True)
    script.type("x\n")
    script.expect("deploying a")
    script.type("\x03")
    assert "continued" not in script.exits(-signal.SIGINT).out


@row
def ctrl_c_lets_a_child_clean_up(wrapper: Wrapper) -> None:
    write_script(wrapper.folder / "child", f"#!/bin/sh\ntrap 'echo cleaning; {AWAIT_GO}; touch clean; exit' INT; echo ready; {IDLE}\n")
    job = wrapper.start(*wrapper.words(), sys.executable, "-c", "import os; os.waitpid(os.spawnl(os.P_NOWAIT, './child', 'child'), 0)")
    job.expect("ready")
    os.killpg(job.process.pid, signal.SIGINT)
    job.expect("cleaning")
    assert wrapper.is_held()
    wrapper.go()
    job.exits(-signal.SIGINT)
    assert (wrapper.folder / "clean").exists()


@row
def prompts_work_behind_other_wrappers(wrapper: Wrapper) -> None:
    write_script(wrapper.folder / "ask", '#!/bin/sh\necho "question $1?"; read answer; echo "got $answer"\n')
    shell = interactive_shell(wrapper.start)
    commands = ["./ask 0", "timeout --foreground 100 ./ask 1", f"{wrapper.line(name='inner')} ./ask 2", f"{IN_NEW_SESSION} './ask 3'"]
    for number, command in enumerate(commands):
        shell.type(f"{wrapper.line()} {command}\n")
        shell.expect(rf"question {number}\?")
        shell.type(f"yes{number}\n")
        shell.expect(f"got yes{number}.*prompt>")


@row
def ctrl_z_and_fg_work(wrapper: Wrapper) -> None:
    shell = interactive_shell(wrapper.start)
    shell.type(f"{wrapper.line()} sh -c 'echo pid $$; exec sed -u s/x/y/'\nx1\n")
    pid = shell.expect(r"pid (\d+).*y1")[1]
    shell.type("\x1a")
    shell.expect("Stopped.*prompt>")
    assert state(pid) == "T"
    shell.type("fg\nx2\n")
    shell.expect("y2")
    shell.type("\x03")
    shell.expect("y2.*prompt>")
    shell.type("echo status $?\n")
    shell.expect("status 130")


@row
def the_rest_of_a_pipeline_keeps_the_terminal(wrapper: Wrapper) -> None:
    shell = interactive_shell(wrapper.start)
    shell.type(f"{wrapper.line()} sh -c 'echo line; {AWAIT_GO}' | (read _; echo pager$?; sed -u 's/x/y/;q' </dev/tty; touch go)\n")
    shell.expect("pager0")
    shell.type("x1\n")
    shell.expect("y1.*prompt>")


@row
def variables_are_untouched(wrapper: Wrapper) -> None:
    for locale in ("", "LC_CTYPE=C"):
        before = f"env -i {locale} PATH=\"$PATH\" QUORLOCK_URL=$QUORLOCK_URL app.mode=a IFS=x $'LATIN=\\xfc' $'LINES=a\\nb'"
        alone, locked = (set(text.split("\0")) for text in wrapper.output(before, "env -0"))
        assert {entry for entry in locked if not entry.startswith(("QUORLOCK_NAME=", "QUORLOCK_FENCE="))} == alone


@row
def ignored_signals_stay_ignored(wrapper: Wrapper) -> None:
    for before in ("", "trap '' INT QUIT USR1 TERM; nohup"):
        alone, locked = wrapper.output(before, "grep -E '^Sig(Ign|Blk)' /proc/self/status")
        assert locked == alone


@row
def nohup_survives_a_hangup(wrapper: Wrapper) -> None:
    job = wrapper.start("nohup", *wrapper.words(), "sh", "-c", "echo ready; read _; echo finished")
    job.expect("ready")
    os.killpg(job.process.pid, signal.SIGHUP)
    job.type("\n")
    assert job.exits().out == "ready\nfinished\n"


@row
def descriptors_limits_and_umask_are_untouched(wrapper: Wrapper) -> None:
    before = "touch a b; exec 3<a 7>b 40<a; ulimit -Sn 200; umask 027;"
    report = "sh -c 'ulimit -Sn; umask; find /proc/$$/fd -type l ! -lname \"*.lock\" -printf \"%f \"'"
    alone, locked = wrapper.output(before, report)
    assert locked == alone == "200\n0027\n0 1 2 3 7 40 "


@row
def arguments_keep_their_bytes(wrapper: Wrapper) -> None:
    words = [b"M\xfcller", b"", b"\xef\xbf\xbd", b"\xf0\x9f", b"$HOME *", b"--help"]
    job = wrapper.start(*wrapper.words(), "sh", "-c", 'printf "%s|" "$@" > out', "sh", *map(os.fsdecode, words))
    job.exits()
    assert (wrapper.folder / "out").read_bytes() == b"|".join(words) + b"|"


@row
def a_script_without_a_shebang_runs(wrapper: Wrapper) -> None:
    write_script(wrapper.folder / "old", 'echo "works $1"\n')
    assert wrapper.start(*wrapper.words(), "./old", "too").exits().out == "works too\n"


@pytest.mark.parametrize("tool", [pytest.param("flock", marks=pytest.mark.slow), *(build_param(name) for name in BUILDS)])
@pytest.mark.parametrize("behaviour", TABLE, ids=lambda behaviour: behaviour.__name__)
def test_behaves_like_flock(behaviour: Callable[[Wrapper], None], tool: Path | str, start: Start, tmp_path: Path) -> None:
    behaviour(Wrapper(None if tool == "flock" else Path(tool), start, tmp_path))
