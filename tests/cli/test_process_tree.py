"""What `quorlock run` does beyond flock: shutdowns, lost leases, PID 1, and its own flags."""

import os
import shlex
import signal
import sys
from pathlib import Path

import pytest
from bed import Bed, connect
from cli_support import (  # noqa: F401
    AS_PID_1,
    AWAIT_GO,
    BUILDS,
    IDLE,
    WITHOUT_SUBREAPER,
    Start,
    build,
    children,
    cli,
    denying,
    each_build,
    guard_of,
    interactive_shell,
    is_alive,
    kill_leftovers,
    run,
    state,
    write_script,
)
from programs import BINARY, eventually
from quorlock import Client
from store_support import on

# ruff: noqa: F811

STUBBORN = "trap '' TERM; echo pid $$; exec sleep 300"


def await_renewal(client: Client, ttl: float) -> None:
    eventually(lambda: client.inspect("job").remaining < ttl * 0.8)
    eventually(lambda: client.inspect("job").remaining > ttl * 0.85)


def test_a_slow_shutdown_is_not_killed_and_workers_are_left_to_their_master(run: Start, client: Client, tmp_path: Path) -> None:
    write_script(tmp_path / "master", f"#!/bin/sh\ntrap 'echo draining; wait; exit' TERM; (echo ready; {AWAIT_GO}; echo finished) & wait\n")
    job = run("./master; echo unreachable", "--ttl=3s")
    job.says("ready")
    job.process.terminate()
    job.says("draining")
    for _ in range(3):
        await_renewal(client, 3)
    (tmp_path / "go").touch()
    assert repr(job.ends(-signal.SIGTERM)) == "ready\ndraining\nfinished\n"
    assert not client.inspect("job").held


def test_a_signal_ends_the_wait_for_background_processes(run: Start, client: Client) -> None:
    job = run("sleep 300 & echo pid $!", "--once=1h", terminal=True)
    pid = job.says(r"pid (\d+).*until its background processes exit")[1]
    job.type("\x03")
    job.ends(-signal.SIGINT)
    assert not is_alive(pid)
    assert run("echo ran", "--once=1h").ends().out == "ran\n", "an interrupted job is not a success"


def test_a_killed_command_takes_its_other_sessions_with_it(run: Start) -> None:
    job = run("setsid sh -c 'echo pid $$; exec sleep 300' & read _; kill -9 $$")
    pid = job.says(r"pid (\d+)\n")[1]
    job.type("\n")
    job.ends(137)
    assert not is_alive(pid)


def test_a_job_that_keeps_forking_and_exiting_keeps_the_lock(run: Start, tmp_path: Path) -> None:
    write_script(tmp_path / "relay", '#!/bin/sh\nif [ "$1" = 200 ]; then touch finished; else ./relay $(($1 + 1)) & fi\n')
    run("setsid sleep 300 >/dev/null 2>&1 & ./relay 0").process.wait()
    assert (tmp_path / "finished").exists()


@pytest.mark.parametrize("streams", ["&", ">log 2>&1 &", ">/dev/null 2>&1 &", "<work >log 2>&1 &"])
def test_work_in_another_session_keeps_the_lock_after_resetting_its_signals(run: Start, client: Client, tmp_path: Path, streams: str) -> None:
    write_script(tmp_path / "work", f"#!/bin/sh\ntouch started; {AWAIT_GO}; touch finished\n")
    # This is what `su app -c 'node work.js &'` does.
    su = "LOGNAME=app setsid --wait sh -c"
    script = f"{su} 'env --default-signal ./work {streams}'; until [ -e started ]; do sleep 0.05; done; echo shell $$"
    job = run(script, "--ttl=6s")
    eventually(lambda: not is_alive(job.says(r"shell (\d+)\n")[1]))
    await_renewal(client, 6)
    (tmp_path / "go").touch()
    run("test -e finished", "--wait=1m").ends()
    job.ends()


DAEMONIZE = """
import os, sys
if os.fork() == 0:
    os.setsid()
    if os.fork() == 0:
        print(os.getpid(), flush=True)
        null = os.open(os.devnull, os.O_RDWR)
        output = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
        for source, target in ((null, 0), (output, 1), (output, 2)):
            os.dup2(source, target)
        exec(sys.argv[2])
"""


@pytest.mark.parametrize("signals", ["--default-signal", "--ignore-signal=INT,QUIT"], ids=["foreground", "background"])
def test_a_daemon_that_forks_twice_holds_nothing_however_quorlock_was_started(start: Start, signals: str, tmp_path: Path) -> None:
    for output in (os.devnull, "log"):
        for work in ("os.execlp('sleep', 'sleep', '300')", "import time; time.sleep(300)"):
            job = start("env", signals, BINARY, "run", "job", "--", sys.executable, "-c", DAEMONIZE, output, work)
            assert is_alive(job.ends().out.strip())
    flags = ["--start", "--background", f"--chdir={tmp_path}", "--make-pidfile", f"--pidfile={tmp_path}/pid", "--startas=/bin/sleep"]
    start("env", signals, BINARY, "run", "job", "--", "/sbin/start-stop-daemon", *flags, "--", "300").ends()
    assert is_alive(eventually((tmp_path / "pid").read_text).strip())


def test_a_broken_lock_stops_every_descendant(run: Start, client: Client) -> None:
    polite = shlex.quote(f"trap 'echo cleaned; exit' TERM; echo ready; {IDLE}")
    job = run(f"setsid sh -c {shlex.quote(STUBBORN)} & timeout 1h sh -c {polite} & trap '' TERM; wait", "--ttl=6s")
    job.says("ready")
    pid = job.says(r"pid (\d+)\n")[1]
    client.break_lock("job")
    assert "cleaned" in job.ends(76).out
    assert not is_alive(pid)


def test_a_process_that_cannot_be_signalled_is_reported_and_keeps_the_lock(start: Start, client: Client) -> None:
    words = ["run", "job", "--ttl=3s", "--max-time=10ms", "--kill-after=0", "--", "sh", "-c", "echo pid $$; read _"]
    job = start(*denying("kill"), BINARY, *words)
    pid = job.says(r"pid (\d+)\n")[1]
    job.says(f"cannot signal process {pid}: permission denied")
    await_renewal(client, 3)
    client.break_lock("job")
    assert "still running" in job.ends(76).err


def test_killing_the_guard_spares_children_that_are_not_part_of_the_job(start: Start) -> None:
    job = start("sh", "-c", f"sleep 300 >/dev/null 2>&1 & echo other $!; exec {BINARY} run job -- sh -c 'sleep 300 & echo job $!; wait'")
    other, ours = job.says(r"other (\d+)\njob (\d+)\n").groups()
    os.kill(guard_of(job.process.pid), signal.SIGKILL)
    assert "guard process" in job.ends(76).err
    assert is_alive(other) and not is_alive(ours)


def test_ctrl_c_ends_a_prompt_that_cannot_reach_the_terminal(start: Start, client: Client, tmp_path: Path) -> None:
    write_script(tmp_path / "job", "#!/bin/bash\ntimeout 1h sh -c 'echo pid $$; read _'\ntrue\n")
    shell = interactive_shell(start)
    shell.type(f"{BINARY} run job -- ./job\n")
    pid = shell.says(r"pid (\d+)\s")[1]
    eventually(lambda: state(pid) == "T")
    shell.type("\x03")
    shell.says(r"pid \d+.*prompt>")
    assert not client.inspect("job").held


@each_build
def test_as_pid_1_a_standby_exits_on_sigterm(start: Start, build: Path, client: Client) -> None:
    with client.lock("job"):
        container = start(*AS_PID_1, build, "run", "job", "--wait=forever", "--", "echo", "ran")
        eventually(lambda: client.inspect("job").waiters)
        os.kill(children(container.process.pid)[0], signal.SIGTERM)
        assert container.ends(143).out == ""
        assert client.inspect("job").waiters == 0


@each_build
def test_as_pid_1_it_reaps_orphans_and_forwards_sigterm(start: Start, build: Path, client: Client) -> None:
    container = start(*AS_PID_1, build, "run", "job", "--", "sh", "-c", "for i in $(seq 20); do (true &); done; echo ready; exec sleep 300")
    container.says("ready")
    (init,) = children(container.process.pid)
    # What `docker exec` leaves behind becomes a child of PID 1 itself.
    as_user = ["--user", "--preserve-credentials"] if os.getuid() else []
    start("nsenter", f"--target={init}", *as_user, "--pid", "sh", "-c", "true &").ends()
    eventually(lambda: len(children(guard_of(init))) == 1 and len(children(init)) == 2)
    os.kill(init, signal.SIGTERM)
    container.ends(143)
    assert not client.inspect("job").held


def test_as_pid_1_watch_exits_on_sigterm(start: Start) -> None:
    container = start(*AS_PID_1, BINARY, "watch", "job")
    container.says("free")
    os.kill(children(container.process.pid)[0], signal.SIGTERM)
    container.ends(143)


@pytest.mark.parametrize("build", [BINARY, "quorlock"], ids=["binary", "wheel"])
def test_a_closed_stdin_stays_closed(start: Start, build: Path) -> None:
    start("sh", "-c", f"{build} run job -- test ! -e /proc/self/fd/0 <&-").ends()


def test_without_a_subreaper_the_job_is_its_process_group(start: Start, client: Client, tmp_path: Path) -> None:
    job = start(*WITHOUT_SUBREAPER, BINARY, "run", "job", "--", "sh", "-c", "sleep 300 & echo pids $$ $!")
    shell, background = job.says(r"pids (\d+) (\d+)\n").groups()
    eventually(lambda: not is_alive(shell))
    assert client.inspect("job").held and "only the command's process group" in job.err
    job.process.kill()
    eventually(lambda: not is_alive(background))


def test_without_a_subreaper_the_job_is_lent_the_terminal(start: Start, tmp_path: Path) -> None:
    step = shlex.join([*WITHOUT_SUBREAPER, str(BINARY), "run", "job", "--", "timeout", "--foreground", "1h", "sed", "-u", "s/x/y/"])
    write_script(tmp_path / "steps", f"#!/bin/bash\n{step}\necho continued\n")
    shell = interactive_shell(start)
    shell.type("./steps\nx1\n")
    shell.says("y1")
    shell.type("\x03")
    assert "continued" not in shell.says("y1.*prompt>")[0]
    write_script(tmp_path / "steps", f"#!/bin/bash\n{step.replace('timeout --foreground 1h ', '')}\n")
    shell.type("./steps\nx2\n")
    shell.says("y2")
    shell.type("\x1a")
    shell.says("Stopped.*prompt>")
    shell.type("fg\nx3\n")
    shell.says("y3")


def test_wait_forever_outlasts_an_outage(run: Start, bed: Bed) -> None:
    proxy = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "refuse")
    job = run("echo ran", "--wait=forever", "--ttl=2s", QUORLOCK_URL=proxy)
    job.says("retrying")
    bed.ask("proxy-set", 0, "pass")
    assert job.ends().out == "ran\n"


def test_a_handoff_from_a_distant_server_does_not_look_like_an_expiring_lease(run: Start, client: Client, bed: Bed) -> None:
    proxy = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "delay=100")
    with client.lock("job"):
        job = run("echo ready; read _", "--wait=forever", QUORLOCK_URL=proxy)
        eventually(lambda: client.inspect("job").waiters)
    job.says("ready")
    job.type("\n")
    assert job.ends().err == ""


def test_permits_limit_how_many_run_and_exclude_an_exclusive_job(run: Start, client: Client) -> None:
    first, second = (run("echo started; read _", "--permits", "2") for _ in range(2))
    first.says("started")
    second.says("started")
    assert client.semaphore("job", 2).available() == 0
    assert "is held by" in run("true", "--permits=2").ends(75).err
    run("true").ends(75)
    third = run("echo started", "--permits=2", "--wait=1m")
    first.type("\n")
    third.ends()
    second.type("\n")
    second.ends()
    with client.lock("job"):
        run("true", "--permits=2").ends(75)
    assert client.semaphore("job", 2).available() == 2


def test_a_permit_job_has_a_higher_fencing_token_than_the_exclusive_job_before_it(run: Start, client: Client) -> None:
    with client.lock("job"):
        exclusive = run("echo $QUORLOCK_FENCE", "--wait=1m")
        eventually(lambda: client.inspect("job").waiters == 1)
        permit = run("echo $QUORLOCK_FENCE", "--wait=1m", "--permits=2")
        eventually(lambda: client.inspect("job").waiters == 2)
    assert int(exclusive.ends().out) < int(permit.ends().out)


@on("postgresql", "etcd")
@pytest.mark.parametrize("flag", ["--shared", "--permits=2"])
def test_readers_exclude_an_exclusive_job_on_other_backends(run: Start, store, flag: str) -> None:
    env = {"QUORLOCK_URL": store.url}
    readers = [run("echo fence $QUORLOCK_FENCE; read _; echo read >> log", flag, "--wait=1m", **env) for _ in range(2)]
    fences = [int(reader.says(r"fence (\d+)\n")[1]) for reader in readers]
    run("true", **env).ends(75)
    writer = run("echo $QUORLOCK_FENCE; cat log", "--wait=1m", **env)
    for reader in readers:
        reader.type("\n")
    fence, *log = writer.ends().out.split()
    assert int(fence) > max(fences) and log == ["read", "read"]


@pytest.mark.parametrize("servers", [1, 3])
def test_a_waiting_exclusive_job_is_not_starved_by_readers(run: Start, bed: Bed, servers: int) -> None:
    urls = bed.servers(servers)
    env = {"QUORLOCK_URL": ",".join(urls)}
    reader = run("echo reading; read _; echo first >> log", "--shared", **env)
    reader.says("reading")
    with Client(urls, server_timeout=2) as client:
        writer = run("echo writer >> log", "--wait=1m", **env)
        eventually(lambda: client.inspect("job").held)
        late = run("cat log", "--shared", "--wait=1m", **env)
        eventually(lambda: client.inspect("job").waiters)
    reader.type("\n")
    assert late.ends().out == "first\nwriter\n"
    writer.ends()


@pytest.mark.parametrize("servers", [1, 3])
def test_an_acl_for_plain_locks_is_enough_for_an_exclusive_job(run: Start, bed: Bed, servers: int) -> None:
    commands = "eval evalsha get set del exists type pttl pexpire time ping zadd zrem zrange zscore zrank zcard publish subscribe unsubscribe info"
    urls = bed.servers(servers)
    for url in urls:
        rules = ["on", ">secret", "~lock:*", "&lock:*", "-@all", "+pubsub|numsub", *(f"+{name}" for name in commands.split())]
        connect(url).execute_command("ACL", "SETUSER", "locks", *rules)
    restricted = ",".join(urls).replace("//", "//locks:secret@")
    for _ in range(2):
        assert repr(run("echo ran", "--wait=1m", QUORLOCK_URL=restricted).ends()) == "ran\n"
    if servers == 1:
        with Client(urls) as library, library.semaphore("job", 2):
            assert repr(run("echo ran", "--wait=1m", QUORLOCK_URL=restricted).ends()) == "ran\n"
    run("echo reading; read _", "--shared", "--wait=1m", QUORLOCK_URL=",".join(urls)).says("reading")
    refused = run("echo ran", QUORLOCK_URL=restricted).ends(None)
    assert refused.process.returncode in (75, 77) and refused.out == ""


def test_max_time_sends_sigterm(run: Start, client: Client) -> None:
    run("exit 3", "--max-time=1h").ends(3)
    job = run("sleep 300 &", "--max-time", "0.2", "--kill-after=1h", "--once=1h")
    assert "exceeded --max-time 200ms" in job.ends(124).err
    assert run("echo ran", "--once=1h").ends().out == "ran\n"


def test_max_time_kills_a_job_that_ignores_sigterm(start: Start, client: Client) -> None:
    words = ["run", "job", "--max-time=100ms", "--kill-after=100ms", "--", "sh", "-c", "setsid sleep 300 & sleep 300"]
    assert "SIGKILL" in start("env", "--ignore-signal=TERM", BINARY, *words).ends(124).err
    assert not client.inspect("job").held


def test_max_time_works_when_nobody_reads_stderr(start: Start, client: Client, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDWR | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(b"x" * 4096):
            pass
        words = f"{BINARY} run job --ttl=1h --max-time=100ms --kill-after=100ms -- sleep 300"
        start("sh", "-c", f"trap '' TERM; exec {words} 2>pipe").ends(124)
    assert not client.inspect("job").held


def test_the_npm_command_does_not_trace_the_environment(start: Start) -> None:
    # bash is the sh of Fedora and macOS, and inherits these options from a script that has exported them.
    job = start("env", "SHELLOPTS=errexit:nounset:xtrace", "bash", "--posix", BUILDS["npm"], "run", "job", "--", "echo", "ran").ends()
    assert job.out == "ran\n" and "QUORLOCK_LAUNCH_ENVIRON" not in job.err


def test_memory_warns_that_it_excludes_nobody(run: Start) -> None:
    job = run("echo ran", QUORLOCK_URL="memory://").ends()
    assert job.out == "ran\n" and "excludes nobody" in job.err
