"""Copies of one memory snapshot share a client's ID. Each deletes only its own waiter keys."""

import base64

from programs import eventually
from shared_fixtures import on_backends

pytestmark = on_backends("etcd")
KEY = "lock:{job}"


def waiters(etcd):
    """Return the etcd lease of each waiter's key."""
    return {base64.b64decode(place["key"]).decode(): f"{place['lease']:x}" for place in etcd.places(KEY, "w", "x")}


def test_a_waiter_deletes_its_own_stray_key_but_not_the_key_of_a_copy(server, connect, enqueue):
    with connect().lock("job"):
        waiter = enqueue(connect())
        ((own, own_lease),) = waiters(server).items()
        # A copy's token differs only in its random part. One sweep sees both keys, because the stray one comes last.
        copy, stray = own[:-8] + "0" * 8, own[:-8] + "1" * 8
        copy_lease = f"{server.ctl('lease', 'grant', '600')['ID']:x}"
        server.ctl("put", f"--lease={copy_lease}", copy, "")
        server.ctl("put", f"--lease={own_lease}", stray, "")
        eventually(lambda: stray not in waiters(server))
        assert waiters(server) == {own: own_lease, copy: copy_lease}
    assert waiter.result().release()


def test_a_new_connection_shares_no_idle_waiter_lease_with_a_copy(server, bed, proxy_url, connect, enqueue):
    holder, client = connect(), connect(proxy_url)

    def lease_of_a_waiter():
        with holder.lock("job"):
            waiter = enqueue(client)
            (lease,) = waiters(server).values()
        assert waiter.result().release()
        return lease

    before = lease_of_a_waiter()
    # A restore ends the connections. Every copy would have this lease.
    bed.ask("proxy-set", 0, "cut")
    assert lease_of_a_waiter() != before


def test_waiters_keep_their_lease_across_a_reconnect(server, bed, proxy_url, connect, enqueue):
    client = connect(proxy_url)
    with connect().lock("job"):
        first = enqueue(client)
        (before,) = waiters(server).values()
        bed.ask("proxy-set", 0, "cut")
        second = enqueue(client)
        assert list(waiters(server).values()) == [before, before]
    assert first.result().release()
    assert second.result().release()
