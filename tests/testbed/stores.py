"""Launchers for PostgreSQL, etcd, MariaDB and ZooKeeper. Each starts, freezes and kills its server, and inspects locks without quorlock.

store_steps.py runs the testbed's commands on them.
"""

import base64
import contextlib
import json
import os
import shutil
import signal
import socket
import string
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import databases
from databases import HOST, LOCAL, PASSWORD, free_port
from znodes import Znodes, digest, encode_acl

PROGRAMS = Path(__file__).resolve().parents[2] / "target/programs/usr"


def output(command, environment):
    done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, timeout=60)
    if done.returncode:
        raise RuntimeError(done.stderr)
    return done.stdout.strip()


def freeze(pid):
    """Sends SIGSTOP, and waits until all threads have stopped. The others keep running until the thread that gets the signal is scheduled."""
    with contextlib.suppress(ProcessLookupError, FileNotFoundError):
        os.kill(pid, signal.SIGSTOP)
        while any(map(is_running, Path(f"/proc/{pid}/task").iterdir())):
            time.sleep(0.001)


def is_running(thread):
    with contextlib.suppress(ProcessLookupError, FileNotFoundError):
        return (thread / "stat").read_text().rpartition(") ")[2][0] not in "TZX"
    return False


class Holder(NamedTuple):
    token: str
    label: str


class Store:
    """A running server. Each subclass also has `url`, `start`, `kill`, `pids` and `wipe`.

    For a lock's key it has `left` (the remaining ms of each holder), `holders`, `waiting`, `add_holder` and `drop`.
    """

    def __init__(self):
        self.folder = Path(tempfile.mkdtemp(prefix="quorlock-store-"))

    def signal(self, number):
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def freeze(self):
        """Goes through the processes twice, because the server may fork before it stops."""
        for _ in range(2):
            for pid in self.pids():
                freeze(pid)

    def thaw(self):
        self.signal(signal.SIGCONT)

    def purge(self, key: str) -> None:
        """Deletes the holders, and the lock's fence if it is stored apart from them."""
        self.drop(key)

    def close(self):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


class Sql(Store):
    """As in production: the database `shop` has the application's tables and settings, and `url` is that of its user `app`.

    `sql` runs as the administrator.
    """

    def __init__(self, *options, machine=LOCAL):
        super().__init__()
        if os.geteuid() == 0 and not machine.prefix:
            shutil.chown(self.folder, "nobody")
        self.server = self.KIND(self.folder, machine)
        self.server.options = [*self.OPTIONS, *options]
        self.server.run(self.server.install())
        self.start, self.port = self.server.start, self.server.port
        self.start()
        self.create_database()
        self.server.database = "shop"
        self.sql(self.AS_APP + "CREATE TABLE orders (id integer PRIMARY KEY)")
        self.url = self.url_of("app")

    def url_of(self, user, password=PASSWORD):
        return f"{self.server.scheme}://{user}:{password}@{self.server.host}:{self.port}/shop"

    def log(self):
        return (self.folder / "log").read_text(errors="replace")

    def pids(self):
        pid = self.server.process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children")
        return [] if self.server.process.poll() is not None else [pid, *map(int, children.read_text().split())]

    def kill(self):
        self.freeze()
        self.signal(self.CRASH)
        self.thaw()
        self.server.process.wait()

    def command(self, statement):
        (*words, _), environment = self.server.query()
        return [*words, statement, *self.PLAIN], environment

    def sql(self, statement):
        return output(*self.command(statement))

    def numbers(self, query):
        return [int(word) for word in self.words(query)]

    def holders(self, key: str) -> list[Holder]:
        rows = (word.rpartition(":") for word in self.words(self.select_holders(key)))
        return [Holder(token, bytes.fromhex(label).decode()) for token, _, label in rows]

    def words(self, query: str) -> list[str]:
        """Returns the words of the result, or none if no client has created the tables yet."""
        try:
            return self.sql(query).split()
        except RuntimeError as error:
            if "not exist" in str(error).replace("n't", " not"):
                return []
            raise


class PostgreSQL(Sql):
    KIND, PLAIN, OPTIONS = databases.PostgreSQL, ["-Atq"], []
    AS_APP = "SET ROLE app;"
    CRASH = signal.SIGQUIT  # The server writes nothing more, but frees its shared memory.

    def create_database(self):
        self.sql(f"CREATE USER app PASSWORD '{PASSWORD}'")
        self.sql("CREATE DATABASE shop OWNER app")
        settings = ["search_path = public", "timezone = 'Asia/Kathmandu'", "statement_timeout = '30s'", "bytea_output = escape"]
        self.sql(";".join(f"ALTER ROLE app SET {setting}" for setting in settings))

    def places(self, key):
        return f"FROM quorlock.places WHERE key = '\\x{key.encode().hex()}' AND ends > quorlock.clock()"

    def left(self, key):
        return self.numbers(f"SELECT (ends - quorlock.clock()) / 1000 {self.places(key)} AND fence IS NOT NULL")

    def waiting(self, key):
        return sum(self.numbers(f"SELECT count(*) {self.places(key)} AND fence IS NULL"))

    def drop(self, key):
        self.sql(f"DELETE {self.places(key)} AND fence IS NOT NULL")

    def purge(self, key: str) -> None:
        self.drop(key)
        self.sql(f"DELETE FROM quorlock.names WHERE key = '\\x{key.encode().hex()}'")

    def select_holders(self, key: str) -> str:
        return f"SELECT token || ':' || encode(label, 'hex') {self.places(key)} AND fence IS NOT NULL"

    def add_holder(self, key: str, token: str, ms: int) -> None:
        self.sql(f"INSERT INTO quorlock.places VALUES ('\\x{key.encode().hex()}', '{token}', 1, 1, 0, 1, quorlock.clock() + {ms * 1000}, '')")

    def stored_fences(self, key: str) -> list[int]:
        return self.numbers(f"SELECT fence FROM quorlock.names WHERE key = '\\x{key.encode().hex()}'")

    def set_fence(self, key: str, fence: int) -> None:
        row = f"'\\x{key.encode().hex()}', {fence}, {fence // 86_400_000_000}"
        self.sql(f"INSERT INTO quorlock.names VALUES ({row}) ON CONFLICT (key) DO UPDATE SET fence = excluded.fence, day = excluded.day")

    def wipe(self):
        self.numbers("".join(f"BEGIN; DELETE FROM quorlock.{table}; COMMIT;" for table in ("places", "names", "kept")))

    def cut(self):
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'quorlock'")

    def set_password(self, password: str) -> None:
        self.sql(f"ALTER USER app PASSWORD '{password}'")


class MySQL(Sql):
    KIND, PLAIN, CRASH = databases.MariaDB, ["-NB"], signal.SIGKILL
    AS_APP = ""
    OPTIONS = [
        "--innodb-flush-log-at-trx-commit=2",  # Commits survive a crash of the process.
        "--default-time-zone=+05:45",
        "--sql-mode=ANSI,TRADITIONAL",
        "--transaction-isolation=READ-COMMITTED",
    ]
    NOW = "UNIX_TIMESTAMP(NOW(6)) * 1000000"

    def create_database(self):
        grant = "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON shop.* TO app"
        self.sql(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; {grant}")

    def row(self, key):
        return f"FROM quorlock WHERE name = X'{key.encode().hex()}'"

    def left(self, key):
        return self.numbers(f"SELECT (ends - {self.NOW}) DIV 1000 {self.row(key)} AND ends > {self.NOW}")

    def waiting(self, key):
        bell = "SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224)"
        asleep = f"SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User lock' AND LOCATE({bell}, INFO)"
        # The holder's own session may still have the queue lock.
        first = f"COALESCE(IS_USED_LOCK({bell}) <> COALESCE(IS_USED_LOCK(SHA2(token, 224)), 0), 0)"
        return sum(self.numbers(f"SELECT {first}, ({asleep}) {self.row(key)}"))

    def drop(self, key):
        self.sql(f"DELETE {self.row(key)}")

    def select_holders(self, key: str) -> str:
        return f"SELECT CONCAT(token, ':', HEX(value)) {self.row(key)} AND ends > {self.NOW}"

    def add_holder(self, key: str, token: str, ms: int) -> None:
        self.sql(f"INSERT INTO quorlock VALUES (X'{key.encode().hex()}', '{token}', 1, {self.NOW} + {ms * 1000}, 0, '')")

    def stored_fences(self, key: str) -> list[int]:
        return self.numbers(f"SELECT fence {self.row(key)}")

    def set_fence(self, key: str, fence: int) -> None:
        self.sql(f"INSERT INTO quorlock VALUES (X'{key.encode().hex()}', '', {fence}, {self.NOW}, 0, '') ON DUPLICATE KEY UPDATE fence = {fence}")

    def wipe(self):
        self.numbers("DELETE FROM quorlock")

    def cut(self):
        self.sql("KILL USER app")

    def set_password(self, password: str) -> None:
        self.sql(f"ALTER USER app IDENTIFIED BY '{password}'")


class Etcd(Store):
    BIN = PROGRAMS / "bin"

    def __init__(self, *options, members=1, machines=()):
        """Starts a member on each of `machines`, or else `members` local ones."""
        super().__init__()
        self.options, self.members, self.machines = options, {}, machines or [LOCAL] * members
        self.hosts, self.peers = ([f"{machine.host}:{free_port()}" for machine in self.machines] for _ in range(2))
        self.port, self.url = int(self.hosts[0].split(":")[1]), f"etcd://{','.join(self.hosts)}"
        self.with_tls = f"{HOST}:{free_port()}" if "--client-cert-auth" in options else None
        self.start()

    def start(self):
        """Starts the members that do not run, and waits until all are healthy."""
        cluster = ",".join(f"{n}=http://{peer}" for n, peer in enumerate(self.peers))
        for n in set(range(len(self.hosts))) - set(self.members):
            given = [f"--name={n}", f"--data-dir={self.folder}/{n}", f"--initial-cluster={cluster}"]
            given += [f"--{what}-client-urls=http://{self.hosts[n]}" for what in ("listen", "advertise")]
            given += [f"--{what}-peer-urls=http://{self.peers[n]}" for what in ("listen", "initial-advertise")]
            if self.with_tls:
                given += [f"--listen-client-urls=http://{self.hosts[n]},https://{self.with_tls}"]
            # Builds write to the same disk, which would make each fsync take seconds.
            command = [*self.machines[n].prefix, "setpriv", "--pdeathsig=KILL", self.BIN / "etcd", *given, "--unsafe-no-fsync", *self.options]
            with (self.folder / f"{n}.log").open("ab") as log:
                self.members[n] = subprocess.Popen(command, stdout=log, stderr=log)
        for _ in range(12):
            with contextlib.suppress(RuntimeError):
                return self.ctl("endpoint", "health")
            time.sleep(0.5)
        raise RuntimeError("etcd does not start")

    def pids(self):
        return [member.pid for member in self.members.values()]

    def kill(self, *these):
        for member in map(self.members.pop, these or list(self.members)):
            member.kill()
            member.wait()

    def ctl(self, *words):
        endpoints = ",".join(self.hosts[n] for n in self.members)
        printed = output([self.BIN / "etcdctl", f"--endpoints={endpoints}", "-wjson", *words], {})
        return json.loads(printed) if printed.startswith(("{", "[")) else printed

    def add_users(self, password: str) -> None:
        """Adds `root`, whose password is `root`, and `app` with the permissions that the manual lists. Authentication stays disabled."""
        users = ["user add root:root", f"user add app:{password}"]
        for step in [*users, "role add locks", "role grant-permission locks readwrite lock: --prefix", "user grant-role app locks"]:
            self.ctl(*step.split())

    def leader(self):
        while True:
            for each in self.ctl("endpoint", "status"):
                if each["Status"].get("leader") == each["Status"]["header"]["member_id"]:
                    return self.hosts.index(each["Endpoint"])

    def elect_another_leader(self) -> None:
        successor = self.hosts[(self.leader() + 1) % len(self.hosts)]
        (status,) = (each["Status"] for each in self.ctl("endpoint", "status") if each["Endpoint"] == successor)
        self.ctl("move-leader", f"{status['header']['member_id']:x}")

    def keys(self):
        return [base64.b64decode(entry["key"]).decode() for entry in self.ctl("get", "", "--from-key").get("kvs", [])]

    def path(self, key: str) -> str:
        return key.replace("%", "%25").replace("/", "%2F")

    def places(self, key, first, end):
        return self.ctl("get", f"{self.path(key)}/{first}", f"{self.path(key)}/{end}").get("kvs", [])

    def holders(self, key: str) -> list[Holder]:
        entries = ([base64.b64decode(place[field]).decode() for field in ("key", "value")] for place in self.places(key, "h", "s"))
        return [Holder(name.rpartition("/")[2][1:], value.partition(" ")[2]) for name, value in entries]

    def add_holder(self, key: str, token: str, ms: int) -> None:
        lease = self.ctl("lease", "grant", str(-(-ms // 1000)))["ID"]
        self.ctl("put", f"--lease={lease:x}", f"{self.path(key)}/h{token}", "1 ")

    def left(self, key):
        return [self.ctl("lease", "timetolive", f"{place['lease']:x}")["ttl"] * 1000 + 999 for place in self.places(key, "h", "s")]

    def waiting(self, key):
        return len(self.places(key, "w", "x"))

    def drop(self, key):
        for place in self.places(key, "h", "s"):
            self.ctl("del", base64.b64decode(place["key"]))

    def wipe(self):
        self.ctl("del", "", "--from-key")


class ZooKeeper(Store):
    """As in production: the user `app` has a chroot that nobody else can read, and no permission to write outside it.

    `options` are lines of zoo.cfg. The server passes those that it does not know on as `zookeeper.NAME` properties.
    """

    CHROOT, ADMIN = "/apps/shop", ("super", "admin-password")
    TOKEN_LENGTH = 73  # Clients ignore a holder node with a shorter token, so `add_holder` pads it.
    JAVA = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
    PROPERTIES = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dznode.container.checkIntervalMs=2000", "-Dreadonlymode.enabled=true"]
    CLASS_PATH = os.pathsep.join(f"/usr/share/java/{name}.jar" for name in ("zookeeper", "slf4j-simple", "netty-codec", "netty-resolver"))

    def __init__(self, *options, members=1, machines=()):
        """Starts a member on each of `machines`, or else `members` local ones."""
        super().__init__()
        self.members, self.machines = {}, machines or [LOCAL] * members
        self.hosts = [f"{machine.host}:{free_port()}" for machine in self.machines]
        self.port, self.url = int(self.hosts[0].split(":")[1]), self.url_of("app")
        # Builds write to the same disk, which would make each fsync take seconds.
        lines = ["tickTime=2000", "initLimit=10", "syncLimit=2", "forceSync=no", "preAllocSize=1024", "maxClientCnxns=0"]
        lines += ["admin.enableServer=false", "4lw.commands.whitelist=*", f"DigestAuthenticationProvider.superDigest={digest(*self.ADMIN)}"]
        lines += [f"server.{n + 1}={machine.host}:{free_port()}:{free_port()}" for n, machine in enumerate(self.machines) if len(self.hosts) > 1]
        for n, host in enumerate(self.hosts):
            (data := self.folder / str(n)).mkdir()
            (data / "myid").write_text(str(n + 1))
            own = [f"dataDir={data}", f"clientPortAddress={self.machines[n].host}", f"clientPort={host.split(':')[1]}"]
            (data / "zoo.cfg").write_text("\n".join([*lines, *own, *options, ""]))
        self.start()
        self.create_chroot()

    def create_chroot(self):
        with self.admin() as nodes:
            for path in ("/apps", self.CHROOT):
                nodes.create(path, ["world:anyone:r"])
            nodes.call(7, "/", encode_acl(["world:anyone:r"]), -1)
        self.set_password(PASSWORD)

    def url_of(self, user, password=PASSWORD):
        return f"zookeeper://{user}:{password}@{','.join(self.hosts)}{self.CHROOT}"

    def start(self):
        """Starts the members that do not run, and waits until all serve."""
        for n in set(range(len(self.hosts))) - set(self.members):
            main = ["org.apache.zookeeper.server.quorum.QuorumPeerMain", self.folder / f"{n}/zoo.cfg"]
            command = [*self.machines[n].prefix, "setpriv", "--pdeathsig=KILL", *self.JAVA, *self.PROPERTIES, "-cp", self.CLASS_PATH, *main]
            with (self.folder / f"{n}/log").open("ab") as log:
                self.members[n] = subprocess.Popen(command, stdout=log, stderr=log)
        deadline = time.monotonic() + 120
        while not all(self.mode(n) in ("standalone", "leader", "follower") for n in self.members):
            if time.monotonic() > deadline or any(member.poll() is not None for member in self.members.values()):
                raise RuntimeError(f"ZooKeeper does not start: {(self.folder / '0/log').read_text()[-2000:]}")
            time.sleep(0.1)

    def ask(self, member, word):
        """Sends a four-letter command. A member that does not answer gives an empty reply."""
        with contextlib.suppress(OSError), socket.create_connection(self.hosts[member].split(":"), timeout=2) as connection:
            connection.sendall(word.encode())
            return b"".join(iter(lambda: connection.recv(65536), b"")).decode()
        return ""

    def mode(self, member):
        return self.ask(member, "srvr").partition("Mode: ")[2].partition("\n")[0]

    def leader(self):
        while True:
            for n in self.members:
                if self.mode(n) in ("standalone", "leader"):
                    return n
            time.sleep(0.05)

    def pids(self):
        return [member.pid for member in self.members.values()]

    def kill(self, *these):
        for member in map(self.members.pop, these or list(self.members)):
            member.kill()
            member.wait()

    def admin(self):
        address = self.hosts[self.leader() if len(self.hosts) > 1 else 0]
        return contextlib.closing(Znodes(address, ":".join(self.ADMIN)))

    def path(self, key):
        return f"{self.CHROOT}/quorlock/locks/{quote(key, safe=string.punctuation.replace('%', '').replace('/', '') + ' ')}"

    def left(self, key):
        with self.admin() as nodes:
            held = [nodes.get(f"{self.path(key)}/{name}") for name in nodes.children(self.path(key)) if name.startswith("h_")]
        ends = [written + int(data.split()[0]) for data, written in filter(None, held)]
        return [left for end in ends if (left := end - int(time.time() * 1000)) > 0]

    def holders(self, key: str) -> list[Holder]:
        with self.admin() as nodes:
            held = {name[2:]: nodes.get(f"{self.path(key)}/{name}") for name in nodes.children(self.path(key)) if name.startswith("h_")}
        return [Holder(token.rstrip("_"), node[0].decode().split(" ", 4)[4]) for token, node in held.items() if node]

    def add_holder(self, key: str, token: str, ms: int) -> None:
        holder = f"{self.path(key)}/h_{token.ljust(self.TOKEN_LENGTH, '_')}"
        with self.admin() as nodes:
            # An existing lock node is an empty container, which the server may delete between the two requests. A new one stays.
            for path in (self.path(key), holder) * 2:
                nodes.create(path, ["world:anyone:cdrwa"])
            nodes.set(holder, f"{ms} held 1 0 ")

    def waiting(self, key):
        with self.admin() as nodes:
            names = nodes.children(self.path(key))
        return sum(name.startswith("q_") and f"h_{name[2:].partition('__lock__')[0]}" not in names for name in names)

    def drop(self, key):
        with self.admin() as nodes:
            names = nodes.children(self.path(key))
            for token in (name[2:] for name in names if name.startswith("h_")):
                for name in sorted(name for name in names if token in name):
                    nodes.delete(f"{self.path(key)}/{name}")

    def nodes(self, below=""):
        with self.admin() as nodes:
            return list(nodes.walk(self.CHROOT + below))

    def wipe(self):
        with self.admin() as nodes:
            for path in list(nodes.walk(self.CHROOT)):
                nodes.delete(path)

    def cut(self):
        """Does nothing: ZooKeeper checks each request against the ACL, so a new password applies to open connections too."""

    def set_acl(self, *acl):
        with self.admin() as nodes:
            nodes.set_acl(self.CHROOT, acl)

    def set_password(self, password: str) -> None:
        self.set_acl(f"digest:{digest('app', password)}:cdrwa")


KINDS = {"postgresql": PostgreSQL, "etcd": Etcd, "mysql": MySQL, "zookeeper": ZooKeeper}
