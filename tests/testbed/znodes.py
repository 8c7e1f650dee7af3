"""A minimal ZooKeeper client for the testbed, which runs without third-party packages. It shares no code with quorlock's."""

import base64
import hashlib
import socket
import struct

NO_NODE, NODE_EXISTS, NOT_EMPTY = -101, -110, -111
PERMISSIONS = {"r": 1, "w": 2, "c": 4, "d": 8, "a": 16}


def digest(user, password):
    return f"{user}:{base64.b64encode(hashlib.sha1(f'{user}:{password}'.encode()).digest()).decode()}"


def encode(*fields):
    """Encodes integers, strings and bytes. A bytearray is copied as it is."""
    encoded = b""
    for field in (field.encode() if isinstance(field, str) else field for field in fields):
        if isinstance(field, int):
            encoded += struct.pack(">i", field)
        else:
            encoded += field if isinstance(field, bytearray) else struct.pack(">i", len(field)) + field
    return encoded


def encode_acl(acl):
    """Encodes entries as zkCli writes them, such as `world:anyone:r`."""
    entries = [(entry.partition(":")[0], *entry.partition(":")[2].rsplit(":", 1)) for entry in acl]
    fields = [field for scheme, name, letters in entries for field in (sum(map(PERMISSIONS.get, letters)), scheme, name)]
    return bytearray(encode(len(acl), *fields))


class Znodes:
    """One session. A request for a node that does not exist returns nothing."""

    def __init__(self, address, login):
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=20)
        self.stream = self.socket.makefile("rb")
        try:
            self.exchange(encode(0, 0, 0, 30_000, 0, 0, b"", bytearray(1)))
            self.exchange(encode(-4, 100, 0, "digest", login))
        except OSError:
            self.disconnect()
            raise

    def exchange(self, request):
        self.socket.sendall(encode(request))
        if len(length := self.stream.read(4)) < 4:
            raise ConnectionError("ZooKeeper closed the connection")
        return self.stream.read(int.from_bytes(length, "big"))

    def call(self, operation, *fields):
        reply = self.exchange(encode(1, operation, *fields))
        code = int.from_bytes(reply[12:16], "big", signed=True)
        if code not in (0, NO_NODE, NODE_EXISTS, NOT_EMPTY):
            raise RuntimeError(f"ZooKeeper error {code}")
        return reply[16:]

    def create(self, path, acl, data=b""):
        self.call(1, path, data, encode_acl(acl), 0)

    def get(self, path):
        """Returns the data and the time of the last write in ms."""
        if not (reply := self.call(4, path, bytearray(1))):
            return None
        return reply[4:-68], int.from_bytes(reply[-44:-36], "big")

    def version(self, path):
        """Returns how often the node's data was written."""
        return int.from_bytes(self.call(4, path, bytearray(1))[-36:-32], "big")

    def last_transaction(self, path):
        """Returns the ID of the transaction that last wrote the node's data."""
        return int.from_bytes(self.call(4, path, bytearray(1))[-60:-52], "big")

    def count(self, path):
        """Returns the number of children."""
        return int.from_bytes(self.call(4, path, bytearray(1))[-12:-8], "big")

    def set(self, path, data):
        self.call(5, path, data, -1)

    def children(self, path):
        rest, names = self.call(8, path, bytearray(1))[4:], []
        while rest:
            end = 4 + int.from_bytes(rest[:4], "big")
            names.append(rest[4:end].decode())
            rest = rest[end:]
        return names

    def walk(self, path):
        """Yields the paths of all descendants, children before their parent."""
        for name in self.children(path):
            yield from self.walk(f"{path}/{name}")
            yield f"{path}/{name}"

    def delete(self, path):
        self.call(2, path, -1)

    def set_acl(self, path, acl):
        """Sets it on all descendants too."""
        for node in [path, *self.walk(path)]:
            self.call(7, node, encode_acl(acl), -1)

    def disconnect(self):
        self.stream.close()
        self.socket.close()

    def close(self):
        try:
            self.call(-11)
        finally:
            self.disconnect()
