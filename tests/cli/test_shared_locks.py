"""`quorlock run --permits` and `--shared`, and how they exclude an exclusive job."""

import pytest
from bed import Bed, connect
from programs import eventually
from quorlock import Client

from .helpers import Start, each_build


@each_build
def test_permits_limit_how_many_run_and_exclude_an_exclusive_job(run: Start, client: Client) -> None:
    first, second = (run("echo started; read _", "--permits", "2") for _ in range(2))
    first.expect("started")
    second.expect("started")
    assert client.semaphore("job", 2).available() == 0
    assert "is held by" in run("true", "--permits=2").exits(75).err
    run("true").exits(75)
    third = run("echo started", "--permits=2", "--wait=1m")
    first.type("\n")
    third.exits()
    second.type("\n")
    second.exits()
    with client.lock("job"):
        run("true", "--permits=2").exits(75)
    assert client.semaphore("job", 2).available() == 2


def test_a_permit_job_has_a_higher_fencing_token_than_the_exclusive_job_before_it(run: Start, client: Client) -> None:
    with client.lock("job"):
        exclusive = run("echo $QUORLOCK_FENCE", "--wait=1m")
        eventually(lambda: client.inspect("job").waiters == 1)
        permit = run("echo $QUORLOCK_FENCE", "--wait=1m", "--permits=2")
        eventually(lambda: client.inspect("job").waiters == 2)
    assert int(exclusive.exits().out) < int(permit.exits().out)


@pytest.mark.parametrize("servers", [1, 3])
def test_a_waiting_exclusive_job_is_not_starved_by_readers(run: Start, bed: Bed, servers: int) -> None:
    urls = bed.servers(servers)
    env = {"QUORLOCK_URL": ",".join(urls)}
    reader = run("echo reading; read _; echo first >> log", "--shared", **env)
    reader.expect("reading")
    with Client(urls, server_timeout=2) as client:
        writer = run("echo writer >> log", "--wait=1m", **env)
        eventually(lambda: client.inspect("job").held)
        late = run("cat log", "--shared", "--wait=1m", **env)
        eventually(lambda: client.inspect("job").waiters)
    reader.type("\n")
    assert late.exits().out == "first\nwriter\n"
    writer.exits()


@pytest.mark.parametrize("servers", [1, 3])
def test_an_acl_for_plain_locks_is_enough_for_an_exclusive_job(run: Start, bed: Bed, servers: int) -> None:
    commands = "eval evalsha get set del exists type pttl pexpire time ping zadd zrem zrange zscore zrank zcard publish subscribe unsubscribe info"
    urls = bed.servers(servers)
    for url in urls:
        rules = ["on", ">secret", "~lock:*", "&lock:*", "-@all", "+pubsub|numsub", *(f"+{name}" for name in commands.split())]
        connect(url).execute_command("ACL", "SETUSER", "locks", *rules)
    restricted = ",".join(urls).replace("//", "//locks:secret@")
    for _ in range(2):
        assert repr(run("echo ran", "--wait=1m", QUORLOCK_URL=restricted).exits()) == "ran\n"
    if servers == 1:
        with Client(urls) as library, library.semaphore("job", 2):
            assert repr(run("echo ran", "--wait=1m", QUORLOCK_URL=restricted).exits()) == "ran\n"
    run("echo reading; read _", "--shared", "--wait=1m", QUORLOCK_URL=",".join(urls)).expect("reading")
    refused = run("echo ran", QUORLOCK_URL=restricted).exits(None)
    assert refused.process.returncode in (75, 77) and refused.out == ""


@pytest.mark.parametrize("flags", [[], ["--once=1h"], ["--every=1h"]])
@pytest.mark.parametrize("status", [0, 3])
def test_an_exclusive_job_excludes_the_readers_and_writers_of_programs(run: Start, client: Client, flags: list[str], status: int) -> None:
    job = run(f"echo started; read _; exit {status}", *flags)
    job.expect("started")
    sides = client.rw_lock("job").read(), client.rw_lock("job").write()
    assert [side.try_acquire() for side in sides] == [None, None]
    job.type("\n")
    job.exits(status)
    assert all(side.try_acquire().release() for side in sides)


@pytest.mark.parametrize("flags", [[], ["--once=1h"], ["--every=1h"]])
def test_an_exclusive_job_that_has_lost_its_write_lock_has_not_succeeded(run: Start, bed: Bed, flags: list[str]) -> None:
    (url,) = bed.servers(1)
    job = run("echo started; read _", *flags, QUORLOCK_URL=url)
    job.expect("started")
    assert connect(url).delete("lock:{job}:rw") == 1
    job.type("\n")
    job.exits(76)
    assert run("echo again", *flags, "--wait=1m", QUORLOCK_URL=url).exits().out == "again\n"


def test_once_needs_no_stored_result(run: Start, client: Client) -> None:
    client.run_once("job", keep=3600).run(lambda _: object())
    assert run("echo ran", "--once=1h").exits().out == ""
