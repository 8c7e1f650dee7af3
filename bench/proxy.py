"""A TCP proxy on loopback that forwards requests immediately and holds replies back.

round_trips.py releases the replies in steps. `with_latency` releases each one after a fixed delay, to simulate a network.
"""

import collections
import contextlib
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import IO

HOST = "127.0.0.1"
LATENCY = 0.001
"""Seconds that `with_latency` adds to each round trip by default."""


class Proxy:
    def __init__(self, server_port: int) -> None:
        self.server_port = server_port
        self.listener = socket.create_server((HOST, 0))
        self.port: int = self.listener.getsockname()[1]
        self.server_of: dict[socket.socket, socket.socket] = {}
        self.client_of: dict[socket.socket, socket.socket] = {}
        # Arrival time, client and data. Empty data means that the server closed the connection.
        self.replies: collections.deque[tuple[float, socket.socket, bytes]] = collections.deque()

    def poll(self, timeout: float | None, pipe: IO[str]) -> tuple[bool, bool]:
        """Handle the available traffic. Return whether there was any, and whether `pipe` is readable."""
        sources: list[IO[str] | socket.socket] = [pipe, self.listener, *self.server_of, *self.client_of]
        # Unlike epoll, select has a timeout with microsecond resolution.
        ready = select.select(sources, [], [], timeout)[0]
        for source in ready:
            if source is self.listener:
                self.accept()
            elif source in self.server_of:
                self.forward_request(source)
            elif source in self.client_of:
                self.hold_reply(source)
        return any(source is not pipe for source in ready), pipe in ready

    def accept(self) -> None:
        client, server = self.listener.accept()[0], socket.create_connection((HOST, self.server_port))
        for side in (client, server):
            side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.server_of[client], self.client_of[server] = server, client

    def forward_request(self, client: socket.socket) -> None:
        if data := receive(client):
            with contextlib.suppress(ConnectionError):
                self.server_of[client].sendall(data)
        else:
            self.disconnect(client)

    def hold_reply(self, server: socket.socket) -> None:
        data = receive(server)
        self.replies.append((time.monotonic(), self.client_of[server], data))
        if not data:
            del self.client_of[server]

    def release(self, arrived_by: float) -> None:
        """Deliver the replies that had arrived by that time."""
        while self.replies and self.replies[0][0] <= arrived_by:
            _, client, data = self.replies.popleft()
            if client in self.server_of and data:
                with contextlib.suppress(ConnectionError):
                    client.sendall(data)
            elif client in self.server_of:
                self.disconnect(client)

    def disconnect(self, client: socket.socket) -> None:
        server = self.server_of.pop(client)
        self.client_of.pop(server, None)
        server.close()
        client.close()

    def close(self) -> None:
        for client in list(self.server_of):
            self.disconnect(client)
        self.listener.close()


def receive(connection: socket.socket) -> bytes:
    try:
        return connection.recv(1 << 16)
    except ConnectionError:
        return b""


@contextlib.contextmanager
def with_latency(server_port: int, latency: float = LATENCY) -> Iterator[int]:
    """Run a proxy that adds `latency` in its own process, and yield its port."""
    with subprocess.Popen([sys.executable, __file__, str(server_port), str(latency)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        yield int(process.stdout.readline())


def delay_replies(server_port: int, latency: float) -> None:
    """Serve until standard input closes."""
    proxy, closed = Proxy(server_port), False
    print(proxy.port, flush=True)
    while not closed:
        _, closed = proxy.poll(max(0, proxy.replies[0][0] + latency - time.monotonic()) if proxy.replies else None, sys.stdin)
        proxy.release(time.monotonic() - latency)


if __name__ == "__main__":
    delay_replies(int(sys.argv[1]), float(sys.argv[2]))
