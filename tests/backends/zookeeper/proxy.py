"""A proxy that understands ZooKeeper's requests, so that a test can count them, fail them, or hold one back to stage a race."""

import collections
import contextlib
import socket
import struct
import threading

from databases import HOST

GET_DATA, PING, GET_CHILDREN, MULTI = 4, 11, 12, 14


def frames(source):
    with contextlib.suppress(OSError), source.makefile("rb") as stream:
        while length := stream.read(4):
            yield length + stream.read(int.from_bytes(length, "big"))


class Proxy:
    """`counts` has the number of requests for each operation and path. With `error`, the proxy answers all requests with that code."""

    def __init__(self, store, error=None):
        self.target, self.error, self.counts = (HOST, store.port), error, collections.Counter()
        self.mutex, self.marker, self.held = threading.Lock(), None, []
        self.sockets = [socket.create_server((HOST, 0))]
        self.url = store.url.replace(f":{store.port}/", f":{self.sockets[0].getsockname()[1]}/")
        threading.Thread(target=self.accept, daemon=True).start()

    def count(self, operation, part=""):
        """Returns the number of these requests whose path contains `part`."""
        with self.mutex:
            return sum(count for (sent, path), count in self.counts.items() if sent == operation and part.encode() in path)

    def hold(self, marker):
        """Holds back the next transaction that contains `marker`, and all later requests except heartbeats."""
        self.marker = marker.encode()

    def resume(self):
        with self.mutex:
            for server, frame in self.held:
                server.sendall(frame)
            self.marker, self.held = None, []

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, server = self.sockets[0].accept()[0], socket.create_connection(self.target)
                self.sockets += [client, server]
                for end, forward in ((client, self.forward_requests), (server, self.forward_replies)):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=forward, args=(client, server), daemon=True).start()

    def forward_requests(self, client, server):
        with contextlib.suppress(OSError):
            requests = frames(client)
            server.sendall(next(requests, b""))
            for frame in requests:
                request_id, operation = struct.unpack_from(">ii", frame, 4)
                with self.mutex:
                    self.counts[operation, frame[16 : 16 + int.from_bytes(frame[12:16], "big")]] += 1
                    if operation == PING:
                        server.sendall(frame)
                    elif self.error:
                        client.sendall(struct.pack(">iiqi", 16, request_id, 0, self.error))
                    elif self.held or (self.marker and operation == MULTI and self.marker in frame):
                        self.held.append((server, frame))
                    else:
                        server.sendall(frame)
            server.shutdown(socket.SHUT_RDWR)

    def forward_replies(self, client, server):
        with contextlib.suppress(OSError):
            for frame in frames(server):
                client.sendall(frame)
            client.shutdown(socket.SHUT_RDWR)

    def close(self):
        for end in self.sockets:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
            end.close()
