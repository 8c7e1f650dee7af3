"""Base classes for fake servers, and for proxies that look into a backend's messages.

For faults that do not depend on the content, such as latency or a cut connection, use the testbed's proxy.
"""

import contextlib
import socket
import threading
from collections.abc import Callable
from io import BufferedReader
from typing import NamedTuple

from databases import HOST
from stores import Store


def shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class TcpServer:
    """Listens on a free loopback port, and calls `serve` for each connection in its own thread."""

    def __init__(self) -> None:
        self.listener = socket.create_server((HOST, 0))
        self.port: int = self.listener.getsockname()[1]
        self.connections = 0
        self.clients: set[socket.socket] = set()
        threading.Thread(target=self._accept, daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        raise NotImplementedError

    def close(self) -> None:
        for each in [self.listener, *self.clients.copy()]:
            shut_down(each)
        self.listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                self.connections += 1
                self.clients.add(client)
                threading.Thread(target=self._serve_and_close, args=[client], daemon=True).start()

    def _serve_and_close(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client:
            self.serve(client)
        self.clients.discard(client)


class Link(NamedTuple):
    """One connection through a proxy."""

    client: socket.socket
    server: socket.socket


class ProtocolProxy(TcpServer):
    """Forwards everything between its clients and `server`. A subclass overrides `read_message`, `on_request` or `on_reply`."""

    def __init__(self, server: Store) -> None:
        self.server_port = server.port
        super().__init__()
        self.url: str = server.url.replace(f"{HOST}:{server.port}", f"{HOST}:{self.port}")

    def read_message(self, stream: BufferedReader) -> bytes:
        """Returns the next message, or nothing at the end of the stream. By default, a message is whatever has arrived."""
        return stream.read1(1 << 16)

    def on_request(self, link: Link, message: bytes) -> None:
        link.server.sendall(message)

    def on_reply(self, link: Link, message: bytes) -> None:
        link.client.sendall(message)

    def serve(self, client: socket.socket) -> None:
        with socket.create_connection((HOST, self.server_port)) as server:
            link = Link(client, server)
            for end in link:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = threading.Thread(target=self._forward, args=(link, server, self.on_reply), daemon=True)
            replies.start()
            self._forward(link, client, self.on_request)
            replies.join()

    def _forward(self, link: Link, source: socket.socket, handle: Callable[[Link, bytes], None]) -> None:
        with contextlib.suppress(OSError), source.makefile("rb") as stream:
            while message := self.read_message(stream):
                handle(link, message)
        for end in link:
            shut_down(end)
