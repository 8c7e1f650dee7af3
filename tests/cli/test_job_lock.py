"""What exclusive, `--shared` and `--permits` jobs guarantee together, on every backend that has them."""

import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from bed import Bed
from programs import eventually
from quorlock import Client
from shared_fixtures import on_backends

from .helpers import AWAIT_GO, Start, with_builds

pytestmark = with_builds("wheel")

DATABASES = ("postgresql", "etcd", "zookeeper")
on_single_servers = on_backends("redis", *DATABASES, slow=DATABASES)
everywhere = on_backends("redis", "quorum", *DATABASES, slow=("quorum", *DATABASES))
TURNSTILE_LABEL = "(joining as a shared holder)"
HOLD = "echo started; read _"


@pytest.fixture
def url(backend: str, request: pytest.FixtureRequest) -> str:
    if backend in DATABASES:
        return request.getfixturevalue("server").url
    return ",".join(request.getfixturevalue("bed").servers(3 if backend == "quorum" else 1))


@pytest.fixture
def client(url: str) -> Iterator[Client]:
    with Client(url.split(","), server_timeout=3, wait=30) as client:
        yield client


@pytest.fixture
def shared_flags(backend: str) -> list[str]:
    return ["--shared"] if backend == "quorum" else ["--shared", "--permits=20"]


@everywhere
def test_each_job_gets_a_larger_fencing_token(run: Start, shared_flags: list[str]) -> None:
    shared = [[flag] for flag in shared_flags * 2]
    fences = [int(run("echo $QUORLOCK_FENCE", *flags).exits().out) for flags in [*shared, [], *shared, []]]
    assert fences == sorted(set(fences))


@everywhere
def test_simultaneous_shared_jobs_all_run(run: Start, shared_flags: list[str]) -> None:
    jobs = [run("echo fence $QUORLOCK_FENCE; read _", flag) for flag in shared_flags * 6]
    assert len({job.expect(r"fence (\d+)\n")[1] for job in jobs}) == len(jobs)
    for job in jobs:
        job.type("\n")
        job.exits()


@everywhere
def test_shared_jobs_without_a_wait_queue_behind_one_that_is_joining(run: Start, client: Client, shared_flags: list[str]) -> None:
    with client.lock("job", label=TURNSTILE_LABEL):
        jobs = [run("true", flag) for flag in shared_flags]
        eventually(lambda: client.inspect("job").waiters == len(jobs))
    for job in jobs:
        job.exits()


def test_a_handoff_to_a_slow_shared_job_is_no_conflict(run: Start, client: Client) -> None:
    with client.lock("job", label=TURNSTILE_LABEL):
        slow = run("true", "--shared", "--wait=1m")
        eventually(lambda: client.inspect("job").waiters == 1)
        slow.process.send_signal(signal.SIGSTOP)
        behind = run("true", "--shared")
        eventually(lambda: client.inspect("job").waiters == 2)
    behind.exits()
    slow.process.send_signal(signal.SIGCONT)
    slow.exits()


@pytest.mark.parametrize("options", [{}, *(pytest.param(it, marks=pytest.mark.slow) for it in ({"ttl": 1}, {"label": TURNSTILE_LABEL}))])
def test_a_shared_job_without_a_wait_gives_up_on_a_holder_that_stays(run: Start, url: str, options: dict[str, object]) -> None:
    with Client(url) as client, client.lock("job", **options):
        run("true", "--shared").exits(75)


@everywhere
def test_exclusive_jobs_that_wait_during_a_break_run_one_at_a_time(run: Start, client: Client, url: str, bed: Bed, tmp_path: Path) -> None:
    run(HOLD, "--shared").expect("started")
    work = f"echo start >> log; {AWAIT_GO}; echo end >> log"
    first = run(work, "--wait=1m")
    eventually(lambda: client.inspect("job").held)
    second = run(work, "--wait=1m")
    eventually(lambda: client.inspect("job").waiters == 1)
    # The operator is far away, so the jobs can act between the steps of the break.
    far_url = re.sub(r"127\.0\.0\.1:\d+", lambda address: bed.ask("proxy", address[0]).removeprefix("redis://"), url)
    for proxy in range(url.count("127.0.0.1")):
        bed.ask("proxy-set", proxy, "delay=50")
    with Client(re.split(r"[ ,]+(?=redis:)", far_url), server_timeout=10) as operator:
        operator.break_lock("job")
    log = tmp_path / "log"
    eventually(lambda: log.exists() and ("retrying" in first.err or log.read_text().count("start") == 2))
    (tmp_path / "go").touch()
    first.exits()
    second.exits()
    assert log.read_text().split() == ["start", "end"] * 2


@on_single_servers
def test_a_job_whose_permit_is_broken_while_it_waits_gets_another(run: Start, client: Client) -> None:
    run(HOLD).expect("started")
    job = run(HOLD, "--permits=1", "--wait=1m")
    eventually(lambda: client.inspect("job").waiters == 1)
    client.break_lock("job")
    job.expect("started")
    assert client.semaphore("job", 1).available() == 0
    job.type("\n")
    job.exits()


@pytest.mark.parametrize("flags", [[], ["--shared"], ["--permits=2"], ["--once=1h"]])
def test_a_wait_below_the_round_trip_time_is_as_good_as_none(run: Start, client: Client, bed: Bed, flags: list[str]) -> None:
    far = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "delay=20")
    with client.lock("job"):
        assert repr(run("echo ran", "--wait=10ms", "--skip", *flags, QUORLOCK_URL=far).exits()) == ""
    assert run("echo ran", "--wait=10ms", *flags, QUORLOCK_URL=far).exits().out == "ran\n"


@pytest.mark.parametrize(
    ("command", "label"),
    [("psql postgres://app@db/app?password=secret", "psql (arguments not shown)"), ("PASSWORD=secret psql", "(not shown)")],
)
def test_the_label_of_a_command_in_one_word_has_no_arguments(cli: Start, client: Client, command: str, label: str) -> None:
    with client.rw_lock("job").read():
        cli("run", "job", "--wait=1m", "--", command)
        eventually(lambda: client.inspect("job").held)
        assert client.inspect("job").holder.label == label
