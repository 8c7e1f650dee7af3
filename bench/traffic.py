"""A proxy that counts a client's requests and bytes, including keep-alives.

It splits the stream into the protocol's messages, because one TCP segment can carry many pipelined requests.
"""

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator

from protocol_proxy import TcpServer, shut_down
from proxy import HOST

# Returns exactly that many bytes. A parser calls it for one message after another, and yields whether each one completes a request.
Read = Callable[[int], bytes]


def redis(read: Read) -> Iterator[bool]:
    def length() -> int:
        line = read(4)
        while not line.endswith(b"\n"):
            line += read(1)
        return int(line[1:])

    while True:
        for _ in range(length()):
            read(length() + 2)
        yield True


def postgresql(read: Read) -> Iterator[bool]:
    """A request is a simple query, or all messages up to a Sync."""
    while True:
        # The messages before the login have no type, and their length starts with a zero byte.
        kind = read(1)
        read(int.from_bytes(read(3 if kind == b"\0" else 4)) - 4)
        yield kind in b"QS"


def mariadb(read: Read) -> Iterator[bool]:
    """A request is a packet with the sequence number 0."""
    while True:
        header = read(4)
        read(int.from_bytes(header[:3], "little"))
        yield header[3] == 0


def etcd(read: Read) -> Iterator[bool]:
    """A request is an HTTP/2 DATA frame, which carries a gRPC message, or a PING that is not a reply."""
    read(len(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
    while True:
        header = read(9)
        body = read(int.from_bytes(header[:3]))
        yield (header[3] == 0 and bool(body)) or header[3:5] == b"\6\0"


def zookeeper(read: Read) -> Iterator[bool]:
    while True:
        read(int.from_bytes(read(4)))
        yield True


PARSERS = {parser.__name__: parser for parser in (redis, postgresql, mariadb, etcd, zookeeper)}


class CountingProxy(TcpServer):
    """Counts the requests to a server, and the bytes in both directions."""

    def __init__(self, backend: str, server_port: int) -> None:
        self.parser, self.server_port = PARSERS[backend], server_port
        self.requests, self.size, self.counting = 0, 0, threading.Lock()
        super().__init__()

    def serve(self, client: socket.socket) -> None:
        unparsed = bytearray()

        def read(size: int) -> bytes:
            while len(unparsed) < size:
                unparsed.extend(self.forward(client, server))
            data, unparsed[:size] = bytes(unparsed[:size]), b""
            return data

        def forward_replies() -> None:
            with contextlib.suppress(OSError):
                while True:
                    self.forward(server, client)
            shut_down(client)

        with socket.create_connection((HOST, self.server_port)) as server:
            for side in (client, server):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=forward_replies, daemon=True).start()
            try:
                for is_request in self.parser(read):
                    with self.counting:
                        self.requests += is_request
            finally:
                shut_down(server)

    def forward(self, source: socket.socket, target: socket.socket) -> bytes:
        if not (data := source.recv(1 << 16)):
            raise ConnectionResetError
        with self.counting:
            self.size += len(data)
        target.sendall(data)
        return data
