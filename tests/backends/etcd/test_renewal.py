"""What a renewal sends, and many renewals on one connection."""

import asyncio
import contextlib
import time
from types import SimpleNamespace

import quorlock
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY
from .fake_server import DATA, END_STREAM
from .support import FrameProxy, first_field, lease_of

pytestmark = on_backends("etcd")


class BatchingProxy(FrameProxy):
    """Collects the next `count` replies to keep-alives, which are the short ones, and delivers them together."""

    def __init__(self, etcd):
        self.count, self.batch = 0, b""
        super().__init__(etcd)

    def on_reply(self, link, message):
        if self.count and message[3] == DATA and len(message) < 70:
            self.count, self.batch = self.count - 1, self.batch + message
            message = b"" if self.count else self.batch
        link.client.sendall(message)


class LateEndProxy(FrameProxy):
    """Lets other requests overtake the empty frame that ends a keep-alive stream."""

    def on_request(self, link, message):
        if message.startswith(bytes([0, 0, 0, DATA, END_STREAM])):
            self.before[message] = lambda: time.sleep(0.3)
        super().on_request(link, message)


def test_a_renewal_right_after_another_is_answered_behind_the_grpc_proxy(server, connect, grpc_proxy, stack):
    address = grpc_proxy(server)
    behind = SimpleNamespace(url=f"etcd://{address}", port=int(address.rpartition(":")[2]))
    proxy = stack.enter_context(contextlib.closing(LateEndProxy(behind)))
    lease = connect(proxy.url, ttl=600, wait=30, server_timeout=30).acquire("job")
    for _ in range(2):
        assert lease.extend() > 500


def test_a_renewal_sends_its_keep_alive_without_waiting_for_its_read(server, connect, stack):
    proxy = stack.enter_context(contextlib.closing(FrameProxy(server)))
    lease = connect(proxy.url, ttl=600, wait=30, server_timeout=30).acquire("job")
    keep_alive = first_field(int(lease_of(server), 16))
    proxy.requests.clear()
    proxy.before[KEY.encode()] = lambda: eventually(lambda: keep_alive in proxy.requests)
    lease.extend()
    assert not proxy.before, "the proxy has seen the read"


def test_hundreds_of_replies_that_arrive_together_do_not_close_the_connection(server, stack):
    """That happens after a pause of the client, the server or the network."""
    proxy = stack.enter_context(contextlib.closing(BatchingProxy(server)))

    async def main():
        async with quorlock.AsyncClient(proxy.url, ttl=600, wait=60, server_timeout=30) as client:
            leases = await asyncio.gather(*(client.acquire(f"orders/{number}") for number in range(240)))
            proxy.count, connections = len(leases), proxy.connections
            await asyncio.gather(*(lease.extend() for lease in leases))
            assert (proxy.count, proxy.connections) == (0, connections)

    asyncio.run(main())
