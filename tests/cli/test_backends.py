"""The command on the backends other than Redis."""

import contextlib
import json
import os

import pytest
import quorlock
import stores
from programs import eventually
from shared_fixtures import on_backends

from .helpers import Start


@on_backends()
def test_ping_status_and_run_work(start, client):
    start("quorlock", "ping").exits()
    with client.lock("a/b%"):
        (lock,) = json.loads(start("quorlock", "status", "--json").exits().out)
        assert (lock["name"], lock["holder"]["pid"]) == ("a/b%", os.getpid())
        start("quorlock", "run", "a/b%", "--", "true").exits(75)
    assert [start("quorlock", "run", "job", "--once=1h", "--", "echo").exits().out for _ in range(2)] == ["\n", ""]


@on_backends("postgresql", "etcd")
@pytest.mark.parametrize("flag", ["--shared", "--permits=2"])
def test_readers_exclude_an_exclusive_job(run: Start, flag: str) -> None:
    readers = [run("echo fence $QUORLOCK_FENCE; read _; echo read >> log", flag, "--wait=1m") for _ in range(2)]
    fences = [int(reader.expect(r"fence (\d+)\n")[1]) for reader in readers]
    run("true").exits(75)
    writer = run("echo $QUORLOCK_FENCE; cat log", "--wait=1m")
    for reader in readers:
        reader.type("\n")
    fence, *log = writer.exits().out.split()
    assert int(fence) > max(fences) and log == ["read", "read"]


@on_backends("mysql")
def test_run_closes_its_mysql_connection_cleanly(server, start):
    aborted = "SHOW GLOBAL STATUS LIKE 'Aborted_clients'"
    eventually(lambda: not server.sql("SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = 'app'"))
    before = server.sql(aborted)
    start("quorlock", "run", "job", "--", "true").exits()
    eventually(lambda: not server.sql("SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = 'app'"))
    assert server.sql(aborted) == before


@on_backends()
def test_the_list_agrees_with_the_status_of_each_name(start, client, stack, backend):
    fences = {f"n/{number:02}": stack.enter_context(client.lock(f"n/{number:02}")).fence for number in range(70)}
    if backend != "mysql":
        stack.enter_context(client.semaphore("n/00", 2))
        stack.enter_context(client.rw_lock("n/00").read())
    start("quorlock", "run", "n/00", "--wait=1m", "--", "true")
    eventually(lambda: client.inspect("n/00").waiters)
    listed = json.loads(start("quorlock", "status", "--json").exits().out)
    assert {lock["name"]: lock["fence"] for lock in listed} == fences
    for lock in (listed[0], json.loads(start("quorlock", "status", "n/00", "--json").exits().out)):
        assert lock["waiters"] == 1 and len(lock["permits"]) == len(lock["rw"]) == (backend != "mysql")


@on_backends()
def test_ping_fails_if_the_server_rejects_writes(server, start, stack, backend):
    start("quorlock", "ping").exits()
    url = server.url
    if backend == "postgresql":
        writers = server.words("SELECT oid::regproc FROM pg_proc WHERE proname = 'extend'")[0]
        stack.callback(server.sql, f"GRANT EXECUTE ON FUNCTION {writers} TO app")
        server.sql(f"REVOKE EXECUTE ON FUNCTION {writers} FROM app, PUBLIC")
    elif backend == "mysql":
        stack.callback(server.sql, "GRANT INSERT, UPDATE ON shop.* TO app")
        server.sql("REVOKE INSERT, UPDATE ON shop.* FROM app")
    elif backend == "etcd":
        full = stack.enter_context(contextlib.closing(stores.Etcd("--quota-backend-bytes=1")))
        url = full.url
    else:
        stack.callback(server.set_password, stores.PASSWORD)
        server.set_acl("world:anyone:r")
    assert "no lock can be granted" in start("quorlock", "ping", "--url", url).exits(69).err


@on_backends("postgresql", "mysql", "zookeeper")
def test_a_rejected_password_is_reported_with_its_whitespace(url, tmp_path):
    (tmp_path / "password").write_text(f"{stores.PASSWORD} \n")
    with quorlock.Client(url, password_file=tmp_path / "password") as client, pytest.raises(quorlock.ServerRefusedError, match="trailing whitespace"):
        client.acquire("job")
