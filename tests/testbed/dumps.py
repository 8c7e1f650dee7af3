"""Saves everything that quorlock has stored on a backend as JSON, and loads it into new servers as if it had just been written.

Each class has `urls`, `save` and `load`. Bytes are stored as Latin-1 strings.
"""

import base64
import itertools
import json
import re
import time
import urllib.request
from typing import Any

import psycopg
import pymysql
import redis
from bed import ROOT
from databases import HOST, PASSWORD
from znodes import Znodes, digest

Entry = dict[str, Any]

DAY_US = 86_400_000_000
# Digits that are not part of a hexadecimal ID, after the zero that marks a text result.
NUMBER = re.compile(r"(?<![0-9a-f])(0?)(\d{10,16})(?![0-9a-f])")
# A token bucket has the time of its write between two decimals and the ID of its limit.
BUCKET_WRITE = re.compile(r"(?<=^\d{16})(\.\d\d)(\d{16})(?=\d{8}$)")


def now_us() -> int:
    return time.time_ns() // 1000


class Shift:
    """Moves the times in a dump, so that `origin` becomes the present. Fencing tokens are times too.

    A time is a number in µs, ms or seconds from a day before `origin` to 500 days after it.
    """

    def __init__(self, origin: int) -> None:
        self.origin, self.by = origin, (now_us() - origin) // 1000 * 1000

    def number(self, number: int) -> int:
        for unit in (1, 1000, 1_000_000):
            if -DAY_US < number * unit - self.origin < 500 * DAY_US:
                return number + self.by // unit
        return number

    def text(self, text: str) -> str:
        for pattern in (NUMBER, BUCKET_WRITE):
            text = pattern.sub(lambda found: found[1] + str(self.number(int(found[2]))).zfill(len(found[2])), text)
        return text

    def data(self, text: str) -> bytes:
        return self.text(text).encode("latin-1")

    def export(self, exported: str) -> str:
        prefix, _, encoded = exported.partition("-")
        fields = base64.urlsafe_b64decode(encoded + "==").decode("latin-1")
        return f"{prefix}-{base64.urlsafe_b64encode(self.data(fields)).decode().rstrip('=')}"


class Redis:
    """One server, or a quorum whose first server has been promoted."""

    def __init__(self, urls: list[str]) -> None:
        self.urls = urls
        self.servers: list[Any] = [redis.Redis.from_url(url, decode_responses=True, encoding="latin-1") for url in urls]
        if len(urls) > 1:
            # The promotion counts although the primary has no replication to offer: it is this server itself.
            self.servers[0].replicaof(HOST, self.servers[0].info()["tcp_port"])
            self.servers[0].replicaof("NO", "ONE")

    def ids(self) -> list[str]:
        return [str(server.info()[field]) for server in self.servers for field in ("run_id", "master_replid")]

    def save(self) -> Entry:
        def entry(server: Any, key: str) -> Entry:
            kind = server.type(key)
            read = {"string": server.get, "hash": server.hgetall, "zset": lambda key: dict(server.zrange(key, 0, -1, withscores=True))}
            return {"type": kind, "ttl_ms": server.pttl(key), "value": read[kind](key)}

        return {"ids": self.ids(), "servers": [{key: entry(server, key) for key in sorted(server.keys())} for server in self.servers]}

    def load(self, dump: Entry, shift: Shift) -> None:
        """The new servers take the place of the old ones, so the dump gets their IDs."""
        ids = dict(zip(dump["ids"], self.ids(), strict=True))
        text = re.sub(r"\b[0-9a-f]{40}\b", lambda found: ids.get(found[0], found[0]), json.dumps(dump["servers"]))
        for server, keys in zip(self.servers, json.loads(text), strict=True):
            for key, entry in keys.items():
                match entry["type"]:
                    case "string":
                        server.set(key, shift.text(entry["value"]))
                    case "hash":
                        server.hset(key, mapping={field: shift.text(value) for field, value in entry["value"].items()})
                    case "zset":
                        server.zadd(key, {member: shift.number(int(score)) + score % 1 for member, score in entry["value"].items()})
                if entry["ttl_ms"] > 0:
                    server.pexpire(key, entry["ttl_ms"])


class Sql:
    TABLES: tuple[str, ...]
    connection: Any

    def __init__(self, server: Any) -> None:
        self.server, self.urls = server, [server.url]

    def run(self, statement: str, *values: object) -> list[Entry]:
        with self.connection.cursor() as cursor:
            cursor.execute(statement, values or None)
            names = [column[0] for column in cursor.description or []]
            rows = [[it.decode("latin-1") if isinstance(it, bytes) else it for it in row] for row in cursor.fetchall()] if names else []
        return [dict(zip(names, row, strict=True)) for row in rows]

    def save(self) -> Entry:
        return {"tables": {table: self.run(f"SELECT * FROM {table} ORDER BY 1, 2") for table in self.TABLES}}

    def insert(self, table: str, row: Entry, shift: Shift) -> None:
        def moved(value: object) -> object:
            return shift.data(value) if isinstance(value, str) else shift.number(value) if isinstance(value, int) else value

        # PostgreSQL's tokens are text.
        values = [value if column == "token" else moved(value) for column, value in row.items()]
        self.run(f"INSERT INTO {table} ({', '.join(row)}) VALUES ({', '.join(['%s'] * len(row))})", *values)


class PostgreSQL(Sql):
    TABLES = ("quorlock.names", "quorlock.places", "quorlock.kept")

    def __init__(self, server: Any) -> None:
        super().__init__(server)
        self.connection = psycopg.connect(server.url, autocommit=True)

    def save(self) -> Entry:
        (comment,) = self.run("SELECT obj_description('quorlock.places'::regclass) AS text")
        return {"schema": int(comment["text"].split()[-1]), **super().save()}

    def load(self, dump: Entry, shift: Shift) -> None:
        schema = ROOT / f"tests/compatibility/formats/{dump['schema']}/postgresql.sql"
        self.run("SET check_function_bodies = off;" + schema.read_text())
        for table, rows in dump["tables"].items():
            for row in rows:
                self.insert(table, row | {"day": shift.number(row["fence"]) // DAY_US} if "day" in row else row, shift)


class MySQL(Sql):
    TABLES = ("quorlock",)
    # The version row's `bell` has the low 29 bits of the server's start time above these bits.
    ID_BITS = 33

    def __init__(self, server: Any) -> None:
        super().__init__(server)
        self.connection = pymysql.connect(host=HOST, port=server.port, user="app", password=PASSWORD, database="shop", autocommit=True)

    def started(self) -> int:
        return int(self.run("SELECT UUID_SHORT() >> 24 AS seconds")[0]["seconds"]) % 2**29

    def save(self) -> Entry:
        return {"schema": self.run("SHOW CREATE TABLE quorlock")[0]["Create Table"], "started": self.started(), **super().save()}

    def load(self, dump: Entry, shift: Shift) -> None:
        """The new server takes the place of the old one, so the dump gets its start time."""
        self.run(dump["schema"])
        for row in dump["tables"]["quorlock"]:
            self.insert("quorlock", row, shift)
        self.run("UPDATE quorlock SET bell = bell + %s WHERE name = ''", (self.started() - dump["started"]) << self.ID_BITS)


class Etcd:
    """A new server. Fencing tokens depend on revisions, so each key is written in its original revision."""

    def __init__(self, server: Any) -> None:
        self.server, self.urls = server, [server.url]

    def call(self, path: str, **request: object) -> Any:
        with urllib.request.urlopen(f"http://{self.server.hosts[0]}/v3/{path}", json.dumps(request).encode(), timeout=60) as reply:
            return json.load(reply)

    def save(self) -> Entry:
        keys, leases = {}, {}
        for entry in self.server.ctl("get", "", "--from-key")["kvs"]:
            key, value = (base64.b64decode(entry.get(field, "")).decode("latin-1") for field in ("key", "value"))
            lease = str(entry.get("lease", 0))
            keys[key] = {"value": value, "lease": lease, "created": entry["create_revision"], "written": entry["mod_revision"]}
            if lease != "0":
                leases[lease] = int(self.call("lease/timetolive", ID=lease)["grantedTTL"])
        return {"lease_ttls": leases, "keys": keys}

    def load(self, dump: Entry, shift: Shift) -> None:
        def put(key: str, value: str, lease: str) -> Entry:
            encoded = [base64.b64encode(data).decode() for data in (key.encode("latin-1"), shift.data(value))]
            return {"requestPut": {"key": encoded[0], "value": encoded[1], "lease": lease}}

        for lease, ttl in dump["lease_ttls"].items():
            self.call("lease/grant", ID=lease, TTL=ttl)
        for revision in range(2, max(entry["written"] for entry in dump["keys"].values()) + 1):
            puts = [put(key, it["value"], it["lease"]) for key, it in dump["keys"].items() if revision in (it["created"], it["written"])]
            assert self.call("kv/txn", success=puts or [put("filler", "", "0")])["header"]["revision"] == str(revision)


def is_ephemeral(nodes: Znodes, path: str) -> bool:
    owner = nodes.call(4, path, bytearray(1))[-24:-16]
    return any(owner)


def set_together(nodes: Znodes, data: dict[str, bytes]) -> None:
    """Writes several nodes in one transaction."""
    writes = [field for path, value in data.items() for field in (5, bytearray(1), -1, path, value, -1)]
    nodes.call(14, *writes, -1, bytearray([1]), -1)


class ZooKeeper:
    """A new server. Fencing tokens depend on transaction IDs, so each node is last written in its original transaction.

    Ephemeral nodes end with their session, so they are not saved.
    """

    # The dumped program starts after this transaction, which leaves room for `load` to create the nodes.
    FIRST_TRANSACTION = 300

    def __init__(self, server: Any) -> None:
        self.server, self.urls = server, [server.url]

    def skip_to(self, nodes: Znodes, transaction: int) -> None:
        while (last := self.write_filler(nodes)) < transaction:
            pass
        assert last == transaction

    def write_filler(self, nodes: Znodes) -> int:
        nodes.set("/apps", b"")
        return int(nodes.last_transaction("/apps"))

    def save(self) -> Entry:
        def entry(path: str) -> Entry:
            return {"data": nodes.get(path)[0].decode("latin-1"), "written": nodes.last_transaction(path)}

        with self.server.admin() as nodes:
            return {"nodes": {path: entry(path) for path in sorted(nodes.walk(self.server.CHROOT)) if not is_ephemeral(nodes, path)}}

    def load(self, dump: Entry, shift: Shift) -> None:
        def written(path: str) -> int:
            return int(dump["nodes"][path]["written"])

        with self.server.admin() as nodes:
            for path in dump["nodes"]:
                nodes.create(path, [f"digest:{digest('app', PASSWORD)}:cdrwa"])
            last = self.write_filler(nodes)
            for transaction, paths in itertools.groupby(sorted(dump["nodes"], key=written), written):
                if last < transaction - 1:
                    self.skip_to(nodes, transaction - 1)
                set_together(nodes, {path: shift.data(dump["nodes"][path]["data"]) for path in paths})
                last = transaction


STORES = {"postgresql": PostgreSQL, "mysql": MySQL, "etcd": Etcd, "zookeeper": ZooKeeper}
