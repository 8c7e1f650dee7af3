"""Switchovers and read-only replicas."""

import os

import pytest
import quorlock
from databases import PASSWORD
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY

pytestmark = on_backends("mysql")


@pytest.mark.parametrize("binlog_format", ["MIXED", pytest.param("STATEMENT", marks=pytest.mark.slow)])
def test_a_switchover_keeps_mutual_exclusion(start_server, connect, pool, binlog_format):
    old = start_server("--log-bin=log", "--server-id=1", f"--binlog-format={binlog_format}", "--transaction-isolation=REPEATABLE-READ")
    new = start_server("--server-id=2", "--read-only")
    for server in old, new:
        server.sql("GRANT ALL ON *.* TO app")
    log, position = old.sql("SHOW MASTER STATUS").split()[:2]
    source = f"master_host = '127.0.0.1', master_port = {old.port}, master_user = 'admin', master_password = '{PASSWORD}'"
    new.sql(f"CHANGE MASTER TO {source}, master_log_file = '{log}', master_log_pos = {position}; START SLAVE")
    url = new.url.replace("/shop", f",127.0.0.1:{old.port}/shop")
    holder, early, reader = (connect(url) for _ in range(3))
    for client in holder, early, reader:
        client.acquire("free").release()
    lease = holder.acquire("job", ttl=600)
    waiter = pool.submit(connect(url).acquire, "job")
    eventually(lambda: old.waiting(KEY))

    old.sql("SET GLOBAL read_only = 1")
    log, position = old.sql("SHOW MASTER STATUS").split()[:2]
    with pytest.raises(quorlock.UnavailableError, match="read-only"):
        lease.extend()
    new.sql(f"SELECT MASTER_POS_WAIT('{log}', {position}); STOP SLAVE; SET GLOBAL read_only = 0")
    late = connect(url)
    assert late.try_acquire("job") is None, "the grant was replicated"
    with late.lock("free"), late.lock("new"):
        assert early.try_acquire("free") is None and early.try_acquire("new") is None
        assert reader.inspect("new").holder.pid == os.getpid()
    eventually(lease.extend)
    assert not waiter.done() and lease.release() and waiter.result().release()
    assert old.sql("SHOW MASTER STATUS").split()[:2] == [log, position], "the old primary got no write"


@pytest.mark.slow
def test_a_host_with_read_only_tables_is_skipped(server, start_server, connect):
    replica = start_server()
    connect(replica.url).ping(30)
    replica.server.stop()
    (replica.folder / "init.sql").write_text("")
    replica.server.options.append("--innodb-read-only")
    replica.start()
    assert "read-only" in connect(replica.url).ping(30)[0].error
    with connect(replica.url.replace("/shop", f",127.0.0.1:{server.port}/shop")).lock("job"):
        assert server.left(KEY)
