"""Holders and waiters while the connection fails, or the server restarts or freezes."""

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends


@on_backends()
@pytest.mark.parametrize("fault", ["cut", "swallow", "restart"])
def test_holder_and_waiter_survive_a_lost_connection(connect, proxy_url, bed, server, enqueue, fault):
    lease = connect(proxy_url, server_timeout=1).acquire("job", ttl=120)
    waiter = enqueue(connect(proxy_url, server_timeout=1), wait=120)
    if fault == "restart":
        server.kill()
        server.start()
    else:
        bed.ask("proxy-set", 0, fault)
    eventually(lease.extend)
    assert not waiter.done()
    lease.release()
    assert waiter.result().fence > lease.fence


@on_backends()
def test_a_late_grant_from_a_frozen_server_is_undone(connect, client, server):
    short_timeout = connect(server_timeout=0.5)
    short = short_timeout.acquire("short", ttl=2)
    server.freeze()
    with pytest.raises(quorlock.UnavailableError, match="no answer within 500 ms"):
        short_timeout.acquire("job", wait=0, ttl=600)
    assert short.wait_lost(30)
    server.thaw()
    assert short_timeout.acquire("job").release()
