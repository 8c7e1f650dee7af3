"""What the tests of etcd leases share."""

import contextlib
import threading
from collections.abc import Callable
from io import BufferedReader

from protocol_proxy import Link, ProtocolProxy
from stores import Etcd

FRAME_HEADER = 9


def lease_of(etcd: Etcd, name: str = "job") -> str:
    """Return the ID of the etcd lease that the lock's holder has."""
    (holder,) = etcd.places(f"lock:{{{name}}}", "h", "s")
    return f"{holder['lease']:x}"


def first_field(number):
    """Encodes a number as field 1 of a protobuf message, which is a keep-alive's lease and a grant's TTL."""
    digits = [number >> shift & 0x7F for shift in range(0, number.bit_length(), 7)]
    return bytes([0x08, *(digit | 0x80 for digit in digits[:-1]), digits[-1]])


class FrameProxy(ProtocolProxy):
    """Forwards HTTP/2 frame by frame, and records them."""

    def __init__(self, etcd: Etcd) -> None:
        self.requests, self.replies = bytearray(), bytearray()
        # The first request that contains a key waits until its action has returned. Other requests overtake it.
        self.before: dict[bytes, Callable[[], object]] = {}
        super().__init__(etcd)

    def read_message(self, stream: BufferedReader) -> bytes:
        head = stream.read(FRAME_HEADER)
        return head + stream.read(24 - FRAME_HEADER if head.startswith(b"PRI") else int.from_bytes(head[:3]))

    def on_request(self, link: Link, message: bytes) -> None:
        self.requests += message
        if part := next((part for part in list(self.before) if part in message), None):
            threading.Thread(target=self._send_after, args=(self.before.pop(part), link, message), daemon=True).start()
        else:
            link.server.sendall(message)

    def _send_after(self, action: Callable[[], object], link: Link, message: bytes) -> None:
        action()
        with contextlib.suppress(OSError):
            link.server.sendall(message)

    def on_reply(self, link: Link, message: bytes) -> None:
        link.client.sendall(message)
        self.replies += message
