"""A proxy that understands ZooKeeper's requests, so that a test can count them, fail them, or hold one back to stage a race."""

import collections
import contextlib
import struct
import threading

from protocol_proxy import ProtocolProxy

GET_DATA, SYNC, PING, GET_CHILDREN, MULTI = 4, 9, 11, 12, 14


class ZooKeeperProxy(ProtocolProxy):
    """`counts` has the number of requests for each operation and path. With `error`, the proxy answers all requests with that code."""

    def __init__(self, server, error=None):
        self.error, self.counts = error, collections.Counter()
        self.mutex, self.marker, self.held = threading.Lock(), None, []
        self.past_handshake = set()
        super().__init__(server)

    def count(self, operation, part=""):
        """Returns the number of these requests whose path contains `part`."""
        with self.mutex:
            return sum(count for (sent, path), count in self.counts.items() if sent == operation and part.encode() in path)

    def hold(self, marker):
        """Holds back the next transaction that contains `marker`, and all later requests except heartbeats."""
        self.marker = marker.encode()

    def resume(self):
        with self.mutex:
            for link, message in self.held:
                # The client may have disconnected in the meantime.
                with contextlib.suppress(OSError):
                    link.server.sendall(message)
            self.marker, self.held = None, []

    def read_message(self, stream):
        length = stream.read(4)
        return length + stream.read(int.from_bytes(length, "big"))

    def on_request(self, link, message):
        if link not in self.past_handshake:
            self.past_handshake.add(link)
            link.server.sendall(message)
            return
        request_id, operation = struct.unpack_from(">ii", message, 4)
        with self.mutex:
            self.counts[operation, message[16 : 16 + int.from_bytes(message[12:16], "big")]] += 1
            if operation == PING:
                link.server.sendall(message)
            elif self.error:
                link.client.sendall(struct.pack(">iiqi", 16, request_id, 0, self.error))
            elif self.held or (self.marker and operation == MULTI and self.marker in message):
                self.held.append((link, message))
            else:
                link.server.sendall(message)
