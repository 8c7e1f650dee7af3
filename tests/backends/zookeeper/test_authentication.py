"""Logins, ACLs and chroots."""

import contextlib

import pytest
import quorlock
from databases import PASSWORD
from programs import eventually
from shared_fixtures import on_backends
from znodes import Znodes, digest

from ..helpers import assert_basic_operations_work, assert_refused

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]


def test_a_wrong_password_and_missing_permissions_are_refused_with_advice(connect, server):
    for _ in range(2):
        assert_refused(connect(server.url_of("app", "s3cret")), "authentication failed")
        assert_refused(connect(server.url.replace(f"app:{PASSWORD}@", "")), "USER:PASSWORD")
        assert_refused(connect(server.url.replace(server.CHROOT, "/other")), "/other/quorlock")
        assert connect().acquire("job").release()


def test_a_server_that_requires_a_login_refuses_a_client_without_one(connect_with_defaults, start_server):
    server = start_server("enforce.auth.enabled=true", "enforce.auth.schemes=digest")
    with pytest.raises(quorlock.ServerRefusedError, match="requires a login: write zookeeper://USER:PASSWORD@host"):
        connect_with_defaults(f"zookeeper://{server.hosts[0]}{server.CHROOT}").acquire("job", wait=10)


def test_new_nodes_get_the_acl_of_the_chroot(connect, server, stack, enqueue):
    stack.callback(server.set_password, PASSWORD)
    server.set_acl(f"digest:{digest('app', PASSWORD)}:cdrwa", f"digest:{digest('billing', 'pw')}:cdrwa")
    with connect().lock("job"):
        waiter = enqueue(connect(server.url_of("billing", "pw")))
        with contextlib.closing(Znodes(server.hosts[0], "stranger:pw")) as stranger:
            for path in server.nodes():
                with pytest.raises(RuntimeError, match="-102"):
                    stranger.get(path)
    assert waiter.result().release()


def test_a_user_needs_the_admin_permission_only_if_the_acl_is_hidden(connect, server, stack, enqueue):
    stack.callback(server.set_password, PASSWORD)
    own = f"digest:{digest('app', PASSWORD)}:cdrw"
    for locked_out in ("operator", "app"):
        server.set_acl(own, f"digest:{digest(locked_out, 'pw')}:cdrwa")
        assert_refused(connect(), "needs the admin permission")
        assert not server.nodes()
    server.set_acl(own, "world:anyone:r")
    assert_basic_operations_work(connect(), enqueue)
    assert_refused(connect(server.url_of("app", "s3cret")), "authentication failed")


def test_an_adopted_lock_gets_the_current_acl(connect, server, stack):
    stack.callback(server.set_password, PASSWORD)
    idle = connect()
    idle.ping(30)
    server.set_acl(*(f"digest:{digest('app', password)}:cdrwa" for password in (PASSWORD, "next")))
    rotated = connect(server.url_of("app", "next"))

    def is_readable():
        with idle.adopt(rotated.acquire("job").export()), contextlib.suppress(quorlock.ServerRefusedError):
            return rotated.try_acquire("job") is None

    eventually(is_readable)


def test_a_missing_chroot_is_created_on_a_server_without_acls(connect, server, stack, pool):
    stack.callback(server.set_password, PASSWORD)
    server.set_acl("world:anyone:cdrwa")
    clients = [connect(f"zookeeper://{server.hosts[0]}{server.CHROOT}/kafka/größe") for _ in range(4)]
    assert len(list(filter(None, pool.map(lambda client: client.try_acquire("job"), clients)))) == 1
    assert connect().try_acquire("job"), "another chroot has other locks"
