"""A gRPC server with fixed replies, for the versions and faults that the installed etcd does not have."""

import socket

from databases import HOST
from protocol_proxy import TcpServer

DATA, HEADERS, SETTINGS = 0, 1, 4
END_STREAM, END_HEADERS, ACK = 1, 4, 1
# A response with only a header, whose revision is 1.
EMPTY_RESPONSE = b"\x0a\x02\x18\x01"


def status_response(version: str) -> bytes:
    return EMPTY_RESPONSE + bytes([0x12, len(version)]) + version.encode()


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def header(name: str, value: str) -> bytes:
    return b"\0" + b"".join(bytes([len(text)]) + text.encode() for text in (name, value))


def response(stream: int, reply: bytes | int) -> bytes:
    frames = frame(HEADERS, END_HEADERS, stream, header(":status", "200"))
    if isinstance(reply, bytes):
        frames += frame(DATA, 0, stream, len(reply).to_bytes(5) + reply)
    return frames + frame(HEADERS, END_HEADERS | END_STREAM, stream, header("grpc-status", str(reply if isinstance(reply, int) else 0)))


class FakeEtcd(TcpServer):
    """Answers `Maintenance/Status` with `status`, and all else with `other`. A reply is a message, or an error's status code.

    A connection gets no reply until it has sent two requests, so a client that asks for the status in a round trip of its own hangs.
    """

    def __init__(self, status: bytes | int, other: bytes | int = EMPTY_RESPONSE) -> None:
        self.status, self.other = status, other
        super().__init__()
        self.url = f"etcd://{HOST}:{self.port}"

    def serve(self, client: socket.socket) -> None:
        with client.makefile("rb") as incoming:
            incoming.read(24)
            client.sendall(frame(SETTINGS, 0, 0) + frame(SETTINGS, ACK, 0))
            requests, unsent = 0, b""
            while len(head := incoming.read(9)) == 9:
                payload = incoming.read(int.from_bytes(head[:3]))
                if head[3] == DATA and payload:
                    # Only the status request has no fields.
                    unsent += response(int.from_bytes(head[5:]), self.status if payload == bytes(5) else self.other)
                    if (requests := requests + 1) >= 2:
                        client.sendall(unsent)
                        unsent = b""
