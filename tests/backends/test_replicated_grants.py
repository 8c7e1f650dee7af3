"""On SQL servers with synchronous replication, every call that grants or extends a lease waits for the replica.

The servers have no replica, so a commit waits for as long as synchronous replication is on.
"""

import contextlib

import pymysql
import pytest
from databases import HOST, PASSWORD
from programs import eventually
from shared_fixtures import on_backends

from .mysql.test_fast_path import COM_QUERY, RecordingProxy

LONG = {"server_timeout": 60, "ttl": 600}
"""No call times out, and no lease is renewed in the background."""


def acquire_new(client, name):
    return lambda: client.acquire(name)


def acquire_released(client, name):
    client.acquire(name).release()
    return lambda: client.acquire(name)


def extend_beyond_the_end(client, name):
    lease = client.acquire(name)
    return lambda: lease.extend(900)


def outlasting_its_ttl(client, name):
    """Returns a lease whose end no renewal moves."""
    lease = client.acquire(name)
    lease.extend(900)
    lease.extend(600)
    return lease


def extend_within_the_end(client, name):
    return outlasting_its_ttl(client, name).extend


def export(client, name):
    return outlasting_its_ttl(client, name).export


def adopt(client, name):
    exported = outlasting_its_ttl(client, name).export()
    return lambda: client.adopt(exported)


def acquire_several(client, name):
    return client.lock_all([f"{name}/1", f"{name}/2"]).acquire


def campaign(client, name):
    return client.election(name).campaign


def acquire_permit(client, name):
    return client.semaphore(name, 2).acquire


def acquire_second_reader(client, name):
    """A reader takes no new fence."""
    first = client.rw_lock(name).read().acquire()
    return lambda: first.held and client.rw_lock(name).read().acquire()


def acquire_writer(client, name):
    return client.rw_lock(name).write().acquire


def downgrade(client, name):
    return client.rw_lock(name).write().acquire().downgrade


CALLS = [acquire_new, acquire_released, extend_beyond_the_end, extend_within_the_end, export, adopt, acquire_several, campaign]
"""Each prepares a lock, and returns the call to test."""
SHARED_CALLS = [acquire_permit, acquire_second_reader, acquire_writer, downgrade]


class Primary:
    def __init__(self, backend, start_server):
        self.is_postgresql, self.role = backend == "postgresql", "master" if backend == "mysql" else "source"
        plugin = ["--plugin-load=semisync_source.so"] * (self.role == "source")
        semisynchronous = ["--log-bin=log", "--server-id=1", *plugin, f"--rpl-semi-sync-{self.role}-timeout=3600000"]
        self.server = start_server(*([] if self.is_postgresql else semisynchronous))
        self.requires_replica = False

    def require_replica(self, is_required):
        self.requires_replica = is_required
        if self.is_postgresql:
            names = "standby" * is_required
            self.server.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
            self.server.sql("SELECT pg_reload_conf()")
            eventually(lambda: self.server.sql("SHOW synchronous_standby_names") == names)
            # The checkpointer puts the setting into effect.
            self.server.sql("CHECKPOINT")
        else:
            self.server.sql(f"SET GLOBAL rpl_semi_sync_{self.role}_enabled = {is_required:d}")

    def waits_for_replica(self):
        if self.is_postgresql:
            return self.server.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
        return self.server.sql("SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for semi-sync ACK%'")


@pytest.fixture
def primary(backend, start_server):
    return Primary(backend, start_server)


@pytest.fixture
def url(primary):
    return primary.server.url


def unconfirmed(primary, client, calls, pool):
    """Returns the names of the calls that succeed without a replica."""
    client.acquire("first").release()
    found = []
    for prepare in calls:
        call = prepare(client, prepare.__name__)
        primary.require_replica(True)
        result = pool.submit(call)
        eventually(lambda result=result: result.done() or primary.waits_for_replica())
        found += [prepare.__name__] * result.done()
        primary.require_replica(False)
        assert result.result(60)
    return found


@on_backends("postgresql", "mysql", "mysql-8.4", "mysql-9", slow=["postgresql", "mysql-8.4", "mysql-9"])
def test_every_grant_and_extension_waits_for_the_replica(primary, connect, pool):
    assert unconfirmed(primary, connect(**LONG), CALLS + SHARED_CALLS * primary.is_postgresql, pool) == []


class RepeatingProxy(RecordingProxy):
    """Commits each write without the binary log before it forwards it, as if an abandoned copy of that write had been first."""

    def __init__(self, primary, quirk):
        self.primary, server = primary, primary.server
        self.session = pymysql.connect(host=HOST, port=server.port, user="admin", password=PASSWORD, database="shop", autocommit=True)
        self.session.query("SET sql_log_bin = 0")
        super().__init__(server, quirk)

    def edit_request(self, sequence, packet):
        super().edit_request(sequence, packet)
        is_write = sequence == 0 and packet[0] == COM_QUERY and packet.partition(b"*/ ")[2].startswith((b"INSERT", b"UPDATE"))
        if is_write and self.primary.requires_replica:
            self.session.query(packet[1:].decode())

    def close(self):
        super().close()
        self.session.close()


@on_backends("mysql", slow=["mysql"])
@pytest.mark.parametrize("quirk", ["", "own session IDs"])
def test_a_write_that_finds_its_own_unconfirmed_copy_waits_for_the_replica(primary, connect, pool, stack, quirk):
    """With its own session IDs, the proxy makes the client acquire with several statements in place of one."""
    proxy = stack.enter_context(contextlib.closing(RepeatingProxy(primary, quirk)))
    assert unconfirmed(primary, connect(proxy.url, **LONG), CALLS, pool) == []
