"""The testbed's deployments with a machine for each member, so that a partition can separate them.

They detect failures as soon as those of the other events do. Clients need no password, and the servers keep more of their defaults.
"""

import contextlib
import http.client
import json
import socket
import time

import consensus_deployments
import redis
import redis_deployments
import sql_deployments
import stores
from deployment import until
from redis_deployments import FAILURE_TIMEOUT_MS

FAILURE_TIMEOUT = FAILURE_TIMEOUT_MS // 1000


def succeeds(condition, what):
    """Like `until`, for a server that may not answer yet. The launchers raise RuntimeError if a statement fails."""

    def attempt():
        with contextlib.suppress(OSError, RuntimeError, http.client.HTTPException, redis.RedisError):
            return condition()

    return until(attempt, what)


class Replicated:
    """A mixin for a `Deployment`. Each subclass also has `is_serving(members)`: whether these members can grant locks without the others."""

    CLIENTS = 3
    """How many idle clients run on each side."""
    NEEDS_FOLLOWER = False

    def __init__(self, machines, **options):
        self.folder, self.options = machines.folder, options
        self.machines = [machines.for_server(member) for member in range(self.MEMBERS)]
        self.set_up()

    def set_up(self, *arguments):
        """Starts the servers, with these arguments for the deployment."""
        super().__init__(*arguments)

    def urls(self, members, reachable):
        """Returns a URL of each form. `members` has the order of the hosts, and `reachable` is the first one that the client reaches."""
        return [self.url(self.hosts(members))]

    def fail_over(self):
        """Does what a failover tool would, if the servers do not replace their leader by themselves."""


class Redis(Replicated):
    """The locks' primary has two replicas, so that the promoted one can still confirm a grant."""

    CLIENTS = 10
    """What a client does can depend on when the cut falls between its periodic checks."""
    OPTIONS = redis_deployments.PROMPT_SYNC

    def url(self, hosts):
        return super().url(hosts).replace("app@", "")

    def await_replicas(self):
        succeeds(lambda: self.accepts_writes(0, replicas=2), "both replicas follow")

    def accepts_writes(self, member, replicas=0):
        replicas = max(replicas, self.options.get("confirm_replicas", 0))
        with contextlib.suppress(redis.ResponseError), self.connect(member, timeout=5) as connection:
            return connection.set(self.lock_name("probe"), 1) and connection.wait(replicas, 100) >= replicas


class Sentinel(Redis, redis_deployments.Sentinel):
    """Each machine has a server and a sentinel."""

    MEMBERS = 3

    def set_up(self):
        super().set_up()
        self.await_replicas()
        succeeds(lambda: all("slaves=2,sentinels=3" in self.info(sentinel, "master0") for sentinel in self.seeds()), "the sentinels know all members")

    def urls(self, members, reachable):
        return [self.url(self.hosts(self.seeds()[member] for member in listed)) for listed in (members, [reachable])]

    def is_serving(self, members):
        named = {primary for member, primary in enumerate(self.primaries()) if member in members}
        return any(named == {member} and self.accepts_writes(member) for member in members)


class RedisCluster(Redis, redis_deployments.Redis):
    """Members 0 to 2 are the primaries. The first has the slot of all locks, and the replicas 3 and 4."""

    MEMBERS, TAG = 5, redis_deployments.Cluster.TAG
    # Without the barrier, one of the two replicas may move to a primary that has none.
    OPTIONS = [*Redis.OPTIONS, "--cluster-enabled", "yes", "--cluster-migration-barrier", 2, "--cluster-node-timeout", FAILURE_TIMEOUT_MS]
    lock_name = redis_deployments.Cluster.lock_name

    def set_up(self):
        super().set_up()
        for member in self.seeds():
            self.command(member, "CLUSTER", "SET-CONFIG-EPOCH", member + 1)
        slot = self.command(0, "CLUSTER", "KEYSLOT", self.TAG)
        for member, slots in enumerate([[slot], range(slot), range(slot + 1, 16384)]):
            self.command(member, "CLUSTER", "ADDSLOTS", *slots)
        for member in self.followers():
            self.command(0, "CLUSTER", "MEET", self.machine(member).host, self.ports[member])
        for member in (3, 4):
            succeeds(lambda member=member: self.command(member, "CLUSTER", "REPLICATE", self.command(0, "CLUSTER", "MYID")), "it knows its primary")
        self.await_replicas()
        succeeds(lambda: all(self.command(member, "CLUSTER", "NODES").count(" slave ") >= 2 - (member > 2) for member in self.seeds()), "all agree")

    def is_serving(self, members):
        return all("cluster_state:ok" in self.command(member, "CLUSTER", "INFO") for member in members) and any(map(self.accepts_writes, members))


class Etcd(Replicated, consensus_deployments.Consensus):
    def set_up(self):
        super().set_up(consensus_deployments.SupportedEtcd("--unsafe-no-fsync=false", machines=self.machines))

    def url(self, hosts):
        return f"etcd://{','.join(hosts)}"

    def accepts_writes(self, member):
        """Starting etcdctl would take too long for timing the end of the outage."""
        with contextlib.closing(http.client.HTTPConnection(self.store.hosts[member], timeout=0.5)) as connection:
            connection.request("POST", "/v3/kv/put", json.dumps({"key": "AA=="}))
            return "header" in json.load(connection.getresponse())

    def is_serving(self, members):
        return all(map(self.accepts_writes, members))


class ZooKeeper(Replicated, consensus_deployments.Consensus):
    def set_up(self):
        # Java looks up the name of each peer, and there is no DNS server.
        (names := self.folder / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")

        class Ensemble(stores.ZooKeeper):
            PROPERTIES = [f"-Djdk.net.hosts.file={names}"]

            def create_chroot(self):
                """Leaves that to the clients."""

        super().set_up(Ensemble("forceSync=yes", "maxClientCnxns=60", machines=self.machines))

    def url(self, hosts):
        return f"zookeeper://{','.join(hosts)}/shop"

    def is_serving(self, members):
        return sorted(map(self.store.mode, members)) == ["follower"] * (len(members) - 1) + ["leader"]


class SynchronousPair(Replicated):
    """A primary whose commits wait for its replica. After a failover, nobody stops the old primary or makes it read-only."""

    NEEDS_FOLLOWER = True

    def fail_over(self):
        time.sleep(FAILURE_TIMEOUT)
        self.promote(self.members[1])
        self.primary = 1

    def is_serving(self, _members):
        """Returns only when a commit has succeeded."""
        self.members[self.primary].sql("INSERT INTO probe VALUES (1)")
        return True


class PostgreSQL(SynchronousPair, sql_deployments.PostgreSQL):
    def set_up(self):
        (access := self.folder / "pg_hba.conf").write_text("host all all all trust\nhost replication all all trust\n")
        self.OPTIONS = [*self.DURABLE, "--full_page_writes=on", f"--hba_file={access}", f"--wal_receiver_timeout={FAILURE_TIMEOUT}s"]
        super().set_up()
        primary = self.members[0]
        primary.sql("ALTER ROLE app RESET ALL; CREATE TABLE probe (id integer)")
        primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
        primary.sql("SELECT pg_reload_conf()")
        until(lambda: primary.sql("SELECT sync_state FROM pg_stat_replication") == "sync", "the standby is synchronous")

    def promote(self, standby):
        standby.sql("SELECT pg_promote()")


class SemisynchronousPair(SynchronousPair):
    """`SOURCE` and `REPLICA` are the words in the names of the server's settings."""

    def launch(self, member):
        class Server(self.KIND):
            OPTIONS = [*self.OPTIONS, "--sync-binlog=1", f"--{self.REPLICA}-net-timeout={FAILURE_TIMEOUT}"]
            OPTIONS += [f"--rpl-semi-sync-{self.SOURCE}-timeout=3600000", f"--rpl-semi-sync-{self.REPLICA}-enabled=ON"]

        server = Server(f"--server-id={member + 1}", machine=self.machine(member))
        server.set_password("")
        server.sql("CREATE TABLE probe (id integer)")
        return server

    def follow(self, member, position):
        primary = self.members[0]
        primary.sql(f"SET GLOBAL rpl_semi_sync_{self.SOURCE}_enabled = ON")
        super().follow(member, position)
        until(lambda: primary.words(f"SHOW STATUS LIKE 'Rpl_semi_sync_{self.SOURCE}_clients'")[1] == "1", "the replica is semisynchronous")

    def promote(self, replica):
        """The replica first applies all that it has confirmed."""
        applied = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE '%has read all relay log%'"
        until(lambda: replica.sql(applied), "the replica has applied its relay log")
        replica.sql("STOP REPLICA; SET GLOBAL read_only = OFF")


class MariaDB(SemisynchronousPair, sql_deployments.MariaDB):
    SOURCE, REPLICA = "master", "slave"
    # A replica that stops first tries to reach its primary, for 5 s by default.
    OPTIONS = [*sql_deployments.MariaDB.OPTIONS, "--innodb-log-file-size=8M", "--rpl-semi-sync-slave-kill-conn-timeout=1"]
    FOLLOW = sql_deployments.MariaDB.FOLLOW.replace("GTID=no", "GTID=slave_pos, MASTER_HEARTBEAT_PERIOD=1")

    def follow(self, member, position):
        self.members[member].sql(f"SET GLOBAL gtid_slave_pos = '{self.members[0].sql('SELECT @@gtid_binlog_pos')}'")
        super().follow(member, position)


class MySQL84(SemisynchronousPair, sql_deployments.MySQL84):
    SOURCE, REPLICA = "source", "replica"
    OPTIONS = ["--plugin-load=semisync_source.so;semisync_replica.so", "--replica-parallel-workers=1"]
    FOLLOW = f"{sql_deployments.MySQL84.FOLLOW}, SOURCE_HEARTBEAT_PERIOD=1"


class MySQL9(MySQL84):
    KIND = sql_deployments.MySQL9.KIND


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
