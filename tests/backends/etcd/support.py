"""What the tests of etcd leases share."""

import socket
import threading
from collections.abc import Callable

from protocol_proxy import Link, ProtocolProxy
from stores import Etcd

from ..helpers import KEY


def lease_of(etcd: Etcd, name: str = "job") -> str:
    """Return the ID of the etcd lease that the lock's holder has."""
    (holder,) = etcd.places(f"lock:{{{name}}}", "h", "s")
    return f"{holder['lease']:x}"


class DelayingProxy(ProtocolProxy):
    """A proxy that can withhold one request, and deliver it after the client has given up on its connection."""

    def __init__(self, etcd: Etcd) -> None:
        self.withhold_next = False
        self.withheld: Link | None = None
        # Each action runs once, before the first request that contains its key is forwarded.
        self.before: dict[bytes, Callable[[], object]] = {}
        self.deliver, self.answered = threading.Event(), threading.Event()
        super().__init__(etcd)

    def on_request(self, link: Link, message: bytes) -> None:
        for part in [part for part in self.before if part in message]:
            self.before.pop(part)()
        if self.withhold_next and KEY.encode() in message:
            self.withhold_next, self.withheld = False, link
            link.client.shutdown(socket.SHUT_RDWR)
            self.deliver.wait()
            link.server.sendall(message)
            self.answered.wait()
        else:
            link.server.sendall(message)

    def on_reply(self, link: Link, message: bytes) -> None:
        if link is not self.withheld:
            link.client.sendall(message)
        # The answer is a transaction's response or an error. Both are longer than any control frame.
        elif self.deliver.is_set() and len(message) >= 40:
            self.answered.set()

    def deliver_late(self) -> None:
        assert self.withheld, "no request was withheld"
        self.deliver.set()
        assert self.answered.wait(30)

    def close(self) -> None:
        self.deliver.set()
        self.answered.set()
        super().close()
