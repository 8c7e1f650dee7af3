"""Replicated servers with a machine for each member, so that a partition can separate them. They detect failures as soon as the other events' do."""

import contextlib
import http.client
import json
import shutil
import socket
import time

import consensus_deployments
import mysql_servers
import psycopg
import pymysql
import redis
import stores
from databases import program
from deployment import until
from partition_network import address
from redis_deployments import FAILURE_TIMEOUT_MS, Cluster

FAILURE_TIMEOUT = FAILURE_TIMEOUT_MS // 1000
NOT_ROOT = ["unshare", "--map-user=65534", "--map-group=65534"]
"""Databases refuse to run as root."""


def succeeds(condition, what):
    """Like `until`, for a server that may not answer yet."""

    def attempt():
        with contextlib.suppress(OSError, http.client.HTTPException, redis.RedisError, psycopg.OperationalError, pymysql.OperationalError):
            return condition()

    return until(attempt, what)


def hosts(members, port):
    return ",".join(f"{address(member)}:{port}" for member in members)


class Replicated:
    """Each member has the number of its machine. Each subclass also has:

    - `url(members)`
    - `is_serving(members)`: whether these members can grant locks without the others
    """

    MEMBERS = [1, 2, 3]
    CLIENTS = 3
    """How many idle clients run on each side."""
    NEEDS_FOLLOWER = False

    def __init__(self, machines):
        self.machines, self.options = machines, {}

    def leader(self):
        return 1

    def follower(self):
        return max(set(self.MEMBERS) - {self.leader()})

    def urls(self, members, reachable):
        """Returns a URL of each form. `members` has the order of the hosts, and `reachable` is the first one that the client reaches."""
        return [self.url(members)]

    def lock_name(self, name):
        return name

    def fail_over(self):
        """Does what a failover tool would, if the servers do not replace their leader by themselves."""


class Redis(Replicated):
    """The locks' primary has two replicas, so that the promoted one can still confirm a grant."""

    CLIENTS = 10
    """What a client does can depend on when the cut falls between its periodic checks."""

    def __init__(self, machines, **options):
        super().__init__(machines)
        self.options = options

    def start(self, member, *options):
        settings = ["--save", "", "--protected-mode", "no", "--dbfilename", f"{member}.rdb", "--repl-diskless-sync-delay", 0]
        self.machines.start(member, "redis-server", *settings, *options)
        succeeds(lambda: self.command(member, "PING"), "Redis answers")

    def connect(self, member, port=6379):
        return redis.Redis.from_url(f"redis://{address(member)}:{port}", socket_timeout=5, decode_responses=True, protocol=2)

    def command(self, member, *words, port=6379):
        with self.connect(member, port) as connection:
            return connection.execute_command(*words)

    def await_replicas(self):
        succeeds(lambda: self.accepts_writes(1, replicas=2), "both replicas follow")

    def accepts_writes(self, member, replicas=0):
        replicas = max(replicas, self.options.get("confirm_replicas", 0))
        with contextlib.suppress(redis.ResponseError), self.connect(member) as connection:
            return connection.set(self.lock_name("probe"), 1) and connection.wait(replicas, 100) >= replicas


class Sentinel(Redis):
    """Each machine has a server and a sentinel."""

    PORT = 26379

    def __init__(self, machines, **options):
        super().__init__(machines, **options)
        for member in self.MEMBERS:
            self.start(member, *["--replicaof", address(1), 6379] * (member > 1))
        self.await_replicas()
        settings = [f"monitor mymaster {address(1)} 6379 2", f"down-after-milliseconds mymaster {FAILURE_TIMEOUT_MS}"]
        settings.append("failover-timeout mymaster 5000")
        for member in self.MEMBERS:
            (file := machines.folder / f"{member}.conf").write_text("protected-mode no\n" + "".join(f"sentinel {line}\n" for line in settings))
            machines.start(member, "redis-server", file, "--sentinel")

        def knows_all(member):
            known = self.command(member, "INFO", port=self.PORT)["master0"]
            return (known["slaves"], known["sentinels"]) == (2, 3)

        succeeds(lambda: all(map(knows_all, self.MEMBERS)), "the sentinels know all members")

    def url(self, members):
        return f"redis+sentinel://{hosts(members, self.PORT)}/mymaster"

    def urls(self, members, reachable):
        return [self.url(members), self.url([reachable])]

    def is_serving(self, members):
        named = {self.command(member, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster", port=self.PORT)[0] for member in members}
        return any(named == {address(member)} and self.accepts_writes(member) for member in members)


class RedisCluster(Redis):
    """Members 1 to 3 are the primaries. The first has the slot of all locks, and the replicas 4 and 5."""

    MEMBERS = [1, 2, 3, 4, 5]

    def __init__(self, machines, **options):
        super().__init__(machines, **options)
        # Otherwise one of the two replicas may move to a primary that has none.
        settings = ["--cluster-migration-barrier", 2, "--cluster-node-timeout", FAILURE_TIMEOUT_MS]
        for member in self.MEMBERS:
            self.start(member, "--cluster-enabled", "yes", "--cluster-config-file", f"{member}.conf", *settings)
            self.command(member, "CLUSTER", "SET-CONFIG-EPOCH", member)
        slot = self.command(1, "CLUSTER", "KEYSLOT", Cluster.TAG)
        for member, slots in {1: [slot], 2: range(slot), 3: range(slot + 1, 16384)}.items():
            self.command(member, "CLUSTER", "ADDSLOTS", *slots)
        for member in self.MEMBERS[1:]:
            self.command(1, "CLUSTER", "MEET", address(member), 6379)
        for member in (4, 5):
            succeeds(lambda member=member: self.command(member, "CLUSTER", "REPLICATE", self.command(1, "CLUSTER", "MYID")), "it knows its primary")
        self.await_replicas()
        succeeds(lambda: all(self.command(member, "CLUSTER", "NODES").count(" slave ") >= 2 - (member > 3) for member in self.MEMBERS), "all agree")

    def url(self, members):
        return f"redis://{hosts(members, 6379)}"

    def lock_name(self, name):
        return f"{Cluster.TAG}/{name}"

    def is_serving(self, members):
        return all("cluster_state:ok" in self.command(member, "CLUSTER", "INFO") for member in members) and any(map(self.accepts_writes, members))


class Etcd(Replicated):
    def __init__(self, machines):
        super().__init__(machines)
        cluster = ",".join(f"{member}=http://{address(member)}:2380" for member in self.MEMBERS)
        for member in self.MEMBERS:
            urls = [f"--{what}-client-urls=http://{address(member)}:2379" for what in ("listen", "advertise")]
            urls += [f"--{what}-peer-urls=http://{address(member)}:2380" for what in ("listen", "initial-advertise")]
            machines.start(member, consensus_deployments.SupportedEtcd.BIN / "etcd", f"--name={member}", f"--initial-cluster={cluster}", *urls)

    def url(self, members):
        return f"etcd://{hosts(members, 2379)}"

    def post(self, member, path, **fields):
        with contextlib.closing(http.client.HTTPConnection(address(member), 2379, timeout=0.5)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(fields))
            return json.load(connection.getresponse())

    def leader(self):
        def leads(member):
            status = self.post(member, "maintenance/status")
            return status.get("leader") == status["header"]["member_id"]

        return succeeds(lambda: next(filter(leads, self.MEMBERS), None), "there is a leader")

    def is_serving(self, members):
        return all("header" in self.post(member, "kv/put", key="AA==") for member in members)


class ZooKeeper(Replicated):
    def __init__(self, machines):
        super().__init__(machines)
        lines = ["tickTime=2000", "initLimit=10", "syncLimit=2", "preAllocSize=1024", "admin.enableServer=false", "clientPort=2181"]
        lines += [f"server.{member}={address(member)}:2888:3888" for member in self.MEMBERS]
        # Java looks up the name of each peer, and there is no DNS server.
        (names := machines.folder / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
        java = [*stores.ZooKeeper.JAVA, f"-Djdk.net.hosts.file={names}", "-cp", stores.ZooKeeper.CLASS_PATH]
        for member in self.MEMBERS:
            (data := machines.folder / str(member)).mkdir()
            (data / "myid").write_text(str(member))
            (data / "zoo.cfg").write_text("\n".join([*lines, f"dataDir={data}", ""]))
            machines.start(member, *java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", data / "zoo.cfg")

    def url(self, members):
        return f"zookeeper://{hosts(members, 2181)}/shop"

    def mode(self, member):
        with socket.create_connection((address(member), 2181), timeout=2) as connection, connection.makefile() as reply:
            connection.sendall(b"srvr")
            return reply.read().partition("Mode: ")[2].partition("\n")[0]

    def leader(self):
        return succeeds(lambda: next((member for member in self.MEMBERS if self.mode(member) == "leader"), None), "there is a leader")

    def is_serving(self, members):
        return sorted(map(self.mode, members)) == ["follower"] * (len(members) - 1) + ["leader"]


class SynchronousPair(Replicated):
    """A primary whose commits wait for its replica. After a failover, nobody stops the old primary or makes it read-only."""

    MEMBERS, NEEDS_FOLLOWER = [1, 2], True
    primary = 1

    def fail_over(self):
        time.sleep(FAILURE_TIMEOUT)
        self.promote()
        self.primary = 2

    def is_serving(self, _members):
        """Returns only when a commit has succeeded."""
        self.sql(self.primary, "INSERT INTO probe VALUES (1)")
        return True


class PostgreSQL(SynchronousPair):
    def __init__(self, machines):
        super().__init__(machines)
        machines.run(*NOT_ROOT, program("initdb"), "-D", 1, "--no-sync", "-U", "admin", "-EUTF8", "--locale=C")
        (machines.folder / "1/pg_hba.conf").write_text("host all all all trust\nhost replication admin all trust\n")
        self.start(1)
        self.sql(1, "CREATE USER app", "CREATE DATABASE shop OWNER app", "CREATE TABLE probe (id integer)")
        machines.run(*NOT_ROOT, program("pg_basebackup"), "-h", address(1), "-U", "admin", "-D", 2, "-R", "--no-sync", "-c", "fast")
        self.start(2)
        self.sql(1, "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
        until(lambda: self.sql(1, "SELECT sync_state FROM pg_stat_replication") == "sync", "the standby is synchronous")

    def start(self, member):
        settings = ["listen_addresses=*", "unix_socket_directories=", f"wal_receiver_timeout={FAILURE_TIMEOUT}s"]
        self.machines.start(member, *NOT_ROOT, program("postgres"), "-D", member, *(f"--{setting}" for setting in settings))
        succeeds(lambda: self.sql(member, "SELECT 1"), "PostgreSQL answers")

    def sql(self, member, *statements):
        """Returns the first value of the last statement."""
        with psycopg.connect(host=address(member), user="admin", dbname="postgres", autocommit=True) as connection:
            cursor = [connection.execute(statement) for statement in statements][-1]
            return cursor.description and (cursor.fetchone() or [None])[0]

    def promote(self):
        self.sql(2, "SELECT pg_promote()")

    def url(self, members):
        return f"postgresql://app@{hosts(members, 5432)}/shop"


class MariaDB(SynchronousPair):
    SOURCE, REPLICA = "master", "slave"
    """The words in the names of the server's settings."""
    FOLLOW = "CHANGE MASTER TO MASTER_HOST='{}', MASTER_USER='admin', MASTER_CONNECT_RETRY=1, MASTER_HEARTBEAT_PERIOD=1"
    SMALL = ["--innodb-flush-method=fsync", "--innodb-log-file-size=8M", "--innodb-buffer-pool-size=32M"]

    def __init__(self, machines):
        super().__init__(machines)
        machines.run(*NOT_ROOT, *self.install(), f"--datadir={machines.folder}/1", f"--tmpdir={machines.folder}")
        shutil.copytree(machines.folder / "1", machines.folder / "2", ignore=shutil.ignore_patterns("auto.cnf"))
        (setup := machines.folder / "init.sql").write_text(
            "SET sql_log_bin = 0;\nCREATE DATABASE shop;\nCREATE TABLE shop.probe (id integer);\nCREATE USER admin, app;\n"
            "GRANT ALL ON *.* TO admin;\nGRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON shop.* TO app;\n"
        )
        replication = ["--log-bin=binlog", "--binlog-format=ROW", "--sync-binlog=1", f"--{self.REPLICA}-net-timeout={FAILURE_TIMEOUT}"]
        replication += [f"--rpl-semi-sync-{self.SOURCE}-timeout=3600000", f"--rpl-semi-sync-{self.REPLICA}-enabled=ON"]
        for member in self.MEMBERS:
            data = machines.folder / str(member)
            own = [f"--datadir={data}", f"--tmpdir={data}", f"--server-id={member}", f"--read-only={member - 1}"]
            machines.start(member, *NOT_ROOT, *self.serve(), *own, *replication, f"--init-file={setup}", "--socket=socket", "--skip-name-resolve")
        succeeds(lambda: all(self.sql(member, "SELECT 1") for member in self.MEMBERS), "the servers answer")
        self.sql(1, f"SET GLOBAL rpl_semi_sync_{self.SOURCE}_enabled = ON")
        self.sql(2, self.FOLLOW.format(address(1)), "START REPLICA")
        until(lambda: self.sql(1, f"SHOW STATUS LIKE 'Rpl_semi_sync_{self.SOURCE}_clients'") == "1", "the replica is semisynchronous")

    def install(self):
        return [program("mariadb-install-db"), "--no-defaults", *self.SMALL, "--skip-test-db", "--auth-root-authentication-method=normal"]

    def serve(self):
        """A replica that stops first tries to reach its primary, for 5 s by default."""
        return [program("mariadbd"), "--no-defaults", *self.SMALL, "--rpl-semi-sync-slave-kill-conn-timeout=1"]

    def sql(self, member, *statements):
        """Returns the last value in the first row of the last statement."""
        with pymysql.connect(host=address(member), user="admin", database="shop", autocommit=True) as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return (cursor.fetchone() or [None])[-1]

    def promote(self):
        """The replica first applies all that it has confirmed."""
        applied = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE '%has read all relay log%'"
        until(lambda: self.sql(2, applied), "the replica has applied its relay log")
        self.sql(2, "STOP REPLICA", "SET GLOBAL read_only = OFF")

    def url(self, members):
        return f"mysql://app@{hosts(members, 3306)}/shop"


class MySQL84(MariaDB):
    PACKAGE = mysql_servers.Mysqld84.PACKAGE
    SOURCE, REPLICA = "source", "replica"
    FOLLOW = (
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST='{}', SOURCE_USER='admin', SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=1000, "
        "SOURCE_HEARTBEAT_PERIOD=1, SOURCE_SSL=1, SOURCE_AUTO_POSITION=0"
    )

    def mysqld(self):
        return [(mysql_servers.TARGET / self.PACKAGE / "bin/mysqld").resolve(), "--no-defaults", *mysql_servers.SMALL]

    def install(self):
        return [*self.mysqld(), "--initialize-insecure", "--skip-log-bin"]

    def serve(self):
        return [*self.mysqld(), "--mysqlx=OFF", "--plugin-load=semisync_source.so;semisync_replica.so", "--replica-parallel-workers=1"]


class MySQL9(MySQL84):
    PACKAGE = mysql_servers.Mysqld9.PACKAGE


DEPLOYMENTS = {
    "Sentinel": Sentinel,
    "Cluster": RedisCluster,
    "PostgreSQL": PostgreSQL,
    "MariaDB": MariaDB,
    "MySQL 8.4": MySQL84,
    "MySQL 9": MySQL9,
    "etcd": Etcd,
    "ZooKeeper": ZooKeeper,
}
