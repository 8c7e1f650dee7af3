"""The command `quorlock`."""

import json
import os
import re
import signal
import time
from datetime import datetime

import pytest
import quorlock
from bed import connect
from cli_support import build, cli, each_build, is_alive, run  # noqa: F401
from programs import eventually

# ruff: noqa: F811

DEAF = "trap 'echo told' TERM; (trap '' TERM; exec sleep 300) & echo pid $!; while :; do wait; done"
"""A script whose own child does not end when it is asked to."""


@each_build
def test_the_command_has_fence_name_and_streams_and_gives_its_status(run, client):
    job = run('echo "$QUORLOCK_NAME $QUORLOCK_FENCE"; read word; echo "$word" >&2; yes | head -0; exit 3')
    fence = int(job.says(r"job (\d+)\n")[1])
    lock = client.inspect("job")
    assert (lock.fence, lock.holder.pid, lock.holder.label) == (fence, job.process.pid, "sh")
    job.type("typed\n")
    assert job.ends(3).err == "typed\n"
    assert not client.inspect("job").held


def test_words_stay_words(cli):
    assert cli("run", "a b; ü", "--", "printf", "%s|", "$HOME *", "--help", "").ends().out == "$HOME *|--help||"


def test_how_it_ends_without_a_status_of_the_command(cli, run, client, bed, url):
    assert "no-such-command" in cli("run", "job", "--", "no-such-command").ends(127).err
    cli("run", "job", "--wait=5", "--", "/").ends(126)
    run("kill -9 $$", "--wait=5").ends(137)
    with client.lock("job", label="nightly"):
        assert f'pid {os.getpid()} (python) "nightly"' in run("echo ran").ends(75).err
        assert repr(run("echo ran", "--skip").ends()) == ""
    assert "s3cret" not in run("echo ran", "--skip", QUORLOCK_URL=url.replace("//", "//nobody:s3cret@")).ends(77).err
    bed.ask("kill", 0)
    assert run("echo ran", "--skip").ends(69).out == ""


@each_build
def test_it_waits_and_ctrl_c_ends_that(run, client):
    with client.lock("job"):
        patient, impatient = run("echo ran", "--wait", " Forever"), run("echo ran", "--wait", "1H 30m")
        eventually(lambda: client.inspect("job").waiters == 2)
        impatient.process.send_signal(signal.SIGINT)
        assert impatient.ends(None).out == patient.out == ""
    assert patient.ends().out == "ran\n"


def test_once(run, url):
    run("exit 1", "--once").ends(1)
    machines = [run("echo ran; sleep 0.2", "--once=1h", "--skip") for _ in range(6)]
    assert "".join(repr(machine.ends()) for machine in machines) == "ran\n"
    assert "has run already" in run("exit 1", "--once").ends().err
    assert 3_400_000 < connect(url).pttl("lock:{job}:result") <= 3_599_800, "it counts from the start"


@each_build
@pytest.mark.parametrize("name", ["TERM", "INT", "HUP", "USR1"])
def test_a_signal_is_passed_on_and_the_lock_kept_for_the_clean_up(run, client, name):
    job = run(f"trap 'echo cleaning; read _; exit 9' {name}; echo ready; while :; do sleep 0.05; done")
    job.says("ready")
    job.process.send_signal(signal.Signals[f"SIG{name}"])
    job.says("cleaning")
    assert client.inspect("job").held
    job.type("\n")
    job.ends(9)


def test_the_lock_outlasts_what_a_shell_has_started(run, client, tmp_path):
    inner = "trap 'echo cleaning; sleep 0.5; touch clean; exit' TERM; echo ready; while :; do sleep 0.05; done"
    job = run(f'sh -c "{inner}"; true')
    job.says("ready")
    job.process.terminate()
    with client.lock("job"):
        assert (tmp_path / "clean").exists()


@pytest.mark.parametrize("fault", ["cut off", "SIGKILL", "SIGSTOP"])
def test_all_of_the_command_is_gone_before_the_next_holder_begins(run, client, bed, fault):
    job = run(DEAF, "--ttl=8s", QUORLOCK_URL=bed.ask("proxy", 0))
    pid = job.says(r"pid (\d+)\n")[1]
    eventually(lambda: client.inspect("job").remaining < 7)
    if fault == "cut off":
        bed.ask("proxy-set", 0, "refuse")
    else:
        job.process.send_signal(signal.Signals[fault])
    with client.lock("job"):
        assert not is_alive(pid)
    job.process.send_signal(signal.SIGCONT)
    job.ends(-9 if fault == "SIGKILL" else 76)
    assert fault != "cut off" or ("told" in job.out and "cannot be renewed: cannot connect" in job.err)


def test_a_short_outage_stops_nothing_and_a_break_does(run, client, bed):
    job = run("trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done", "--ttl=6", QUORLOCK_URL=bed.ask("proxy", 0))
    job.says("ready")
    bed.ask("proxy-set", 0, "refuse")
    eventually(lambda: client.inspect("job").remaining < 3.9)
    bed.ask("proxy-set", 0, "pass")
    eventually(lambda: client.inspect("job").remaining > 5)
    assert job.err == ""
    client.break_lock("job")
    assert "broken, deleted or taken by another client" in job.ends(76).err


def test_status_tells_who_holds_and_who_waits(cli, run, client):
    assert cli("status", "job").ends().out == "job: free\n"
    with client.lock("job", label="a\x1b[2Jb") as lease, client.semaphore("job", 2, label="permit"), client.rw_lock("job").read():
        waiter = run("true", "--wait=1m")
        eventually(lambda: client.inspect("job").waiters)
        text = cli("status", "job").ends().out
        assert [line.split()[0] for line in text.splitlines()] == ["job:", "by", "since", "ends", "fence", "permit", "rw", "waits"]
        assert "\x1b" not in text + cli("status", "job", terminal=True, NO_COLOR="1").ends().out
        assert "\x1b[33mheld" in cli("status", "job", terminal=True, NO_COLOR=None, TERM="xterm").ends().out
        told = json.loads(cli("status", "job", "--json").ends().out)
        assert (told["fence"], told["holder"]["pid"], told["queue"][0]["pid"]) == (lease.fence, os.getpid(), waiter.process.pid)
        assert 0 <= time.time() - datetime.fromisoformat(told["since"]).timestamp() < 60


@pytest.mark.parametrize("exact", [False, True])
@pytest.mark.parametrize("url", ["servers 1", "servers 3", "cluster 3"])
def test_status_lists_what_is_in_use(cli, bed, url, exact):
    urls = bed.ask(*url.split()).split()
    names = sorted(["o*/{tag}x", "o*/ü:fence", *(f"o*/{n}" for n in range(12))])
    with quorlock.Client(urls, prefix="[p]:", exact_keys=exact, server_timeout=2) as client:
        client.acquire("o*/released").release()
        with client.lock_all([*names[1:], "other"]), client.rw_lock(names[0]).write():
            env = {"QUORLOCK_URL": ", ".join(urls) + "\n", "QUORLOCK_EXACT_KEYS": str(exact)}
            listed = cli("status", "--prefix", "o*/", "--key-prefix", "[p]:", "--json", **env).ends()
    assert [lock["name"] for lock in json.loads(listed.out)] == names


def test_the_scan_goes_in_small_steps_and_says_how_many(cli, bed):
    bed.cmd(0, "EVAL", "for i = 1, 20000 do redis.call('SET', i, i) end", 0)
    bed.ask("monitor", 0, "start")
    said = int(cli("status").ends().says(r"0 in use. Cost in commands: (\d+) to")[1])
    assert 30 < said == sum(command[1] == "SCAN" for command in bed.commands(0))


def test_watch_shows_each_change_and_outlasts_an_outage(cli, client, bed):
    watch = cli("watch", "job", "--json", QUORLOCK_URL=bed.ask("proxy", 0))
    watch.says("false")
    with client.lock("job"):
        watch.says("true")
        bed.ask("proxy-set", 0, "refuse")
        watch.says("retrying")
    bed.ask("proxy-set", 0, "pass")
    watch.says(r'true.*"held":false.*}\n')
    assert [json.loads(line)["held"] for line in watch.out.splitlines()] == [False, True, False]


def test_break_asks_first_and_prints_the_fence(cli, client):
    def asked():
        question = cli("break", "job", terminal=True)
        question.says(r"\[y/N\]")
        return question

    with client.lock("job") as lease:
        assert "--yes" in cli("break", "job").ends(64).err
        no, late = asked(), asked()
        no.type("\n")
        no.ends(1)
    lease = client.acquire("job")
    late.type("y\n")
    assert "changed hands" in late.ends(1).out
    yes = asked()
    yes.type(" Yes \n")
    assert lease.fence < int(yes.ends().out.split()[-1]) < int(cli("break", "job", "-y").ends().out)
    with pytest.raises(quorlock.LockLostError):
        lease.confirm()


def test_ping_fails_without_a_majority(cli, bed, url):
    urls = ",".join([url, *bed.servers(2)])
    bed.ask("kill", 1)
    assert re.findall(": (up|down)", cli("ping", "--url", urls).ends().out) == ["up", "down", "up"]
    bed.ask("kill", 2)
    assert [server["role"] for server in json.loads(cli("--url", urls, "ping", "--json").ends(69).out)] == ["primary", None, None]


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("run job --ttl 30x -- true", "'30x' for '--ttl"),
        ("run job --ttl 10ms -- true", "at least 1s"),
        ("run job --wait -1 -- true", "'-1' for '--wait"),
        ("run job --wait nan -- true", "such as"),
        ("run job --once=2y -- true", "over a year"),
        ("run job --permits 0 -- true", "'0' for '--permits"),
        ("run job --permits -2 -- true", "at least 1"),
        ("run job --permits 2 --shared -- true", "cannot be used with"),
        ("run job --shared --once -- true", "cannot be used with"),
        ("run job --max-time 0 -- true", "'0' for '--max-time"),
        ("run job --kill-after 5 -- true", "--max-time"),
        ("run job true", "-- <COMMAND>"),
        ("run } -- true", 'name = "}"'),
        ("run job --ttl=redis://127.0.0.1?password=s3cret -- true", "(not shown)"),
        ("stats", "status"),
        ("ping redis://:s3cret@127.0.0.1", "(not shown)"),
        ("ping --url http://:s3cret@127.0.0.1", "url = (not shown)"),
    ],
)
def test_what_is_typed_wrong(cli, words, told):
    said = cli(*words.split()).ends(64).err
    assert told in said and "s3cret" not in said


def test_help_and_completion(cli, start):
    assert "QUORLOCK_URL" in cli("ping", QUORLOCK_URL=None).ends(64).err
    for command in ["", "run", "status", "watch", "break", "ping", "completion"]:
        text = cli(*command.split(), "--help", QUORLOCK_URL="redis://:s3cret@127.0.0.1").ends().out
        assert "Example" in text and "s3cret" not in text
    script = "source <(quorlock completion BASH); COMP_WORDS=(quorlock run --sk); COMP_CWORD=2; _quorlock quorlock --sk run; echo $COMPREPLY"
    assert start("bash", "-c", script).ends().out == "--skip\n"
