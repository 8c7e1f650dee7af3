"""A primary dies before its replica has the latest writes, and the replica is promoted."""

import contextlib
import shutil
import signal

import pytest
import quorlock
import sql_deployments
from databases import HOST, PASSWORD, free_port, unprivileged
from deployment import until
from stores import PROGRAMS

KINDS = {"postgresql": sql_deployments.PostgreSQL, "mariadb": sql_deployments.MariaDB, "mysql_9": sql_deployments.MySQL9}


class PgBouncer:
    """In transaction mode. Its clients stay connected when it moves to another server."""

    def __init__(self, pair, start):
        self.pair, self.port, self.file = pair, free_port(), pair.members[0].folder / "ini"
        self.configure(0)
        self.program = start(*unprivileged(), shutil.copy(PROGRAMS / "sbin/pgbouncer", self.file.parent), self.file)
        self.program.expect("process up")

    def configure(self, member):
        self.file.write_text(
            f"[databases]\nshop = host={HOST} port={self.pair.ports[member]} user=app password={PASSWORD}\n[pgbouncer]\nlisten_addr = {HOST}\n"
            f"listen_port = {self.port}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\nserver_login_retry = 1\n"
        )

    def move_to(self, member):
        self.configure(member)
        self.program.process.send_signal(signal.SIGHUP)


@pytest.fixture(params=[*KINDS, "pgbouncer"])
def deployment(request, stack, start):
    """Returns the servers, a function that creates a client, and one that promotes the replica."""
    pair = stack.enter_context(contextlib.closing(KINDS.get(request.param, sql_deployments.PostgreSQL)()))
    pooler = PgBouncer(pair, start) if request.param == "pgbouncer" else None
    url = pair.url([f"{HOST}:{pooler.port}"] if pooler else pair.hosts(pair.seeds()))

    def promote():
        pair.promote_stale_replica()
        if pooler:
            pooler.move_to(1)

    return pair, lambda: stack.enter_context(quorlock.Client(url, password=PASSWORD, wait=60)), promote


@pytest.mark.parametrize("rival", ["connected", "new"])
def test_the_holder_is_notified_before_a_rival_gets_its_lock(deployment, rival):
    pair, connect, promote = deployment
    holder, connected = connect(), connect()
    connected.acquire("earlier").release()
    pair.stop_replication()
    lease = holder.acquire("job", ttl=600)
    promote()
    with (connected if rival == "connected" else connect()).lock("job") as successor:
        assert not lease.held and successor.fence > lease.fence


def test_a_lost_extension_is_repeated(deployment):
    pair, connect, promote = deployment
    lease = connect().acquire("job", ttl=120, renew=False)
    pair.stop_replication()
    lease.extend(6000)
    promote()
    until(lambda: pair.members[1].left("lock:{job}")[0] > 5_000_000, "the new primary has the extension", timeout=60)
    assert lease.held
