"""Redis alone, as a quorum, under Sentinel and as a cluster. The servers keep nothing on disk, and the user has the manual's ACL."""

import contextlib
import re

import quorlock
import redis
from bed import Bed
from databases import PASSWORD
from deployment import Deployment, matching_lines, until, write_password
from manual import pages

FAILURE_TIMEOUT_MS = 3000
"""Sentinel's `down-after-milliseconds` and the cluster's `cluster-node-timeout`."""
ACL = pages.find("^ACL SETUSER locks on >secret (.*)").split()
CLUSTER_ACL = ["+cluster|slots", "+cluster|info", "+cluster|myid", "+cluster|nodes", "+asking"]
PROMPT_SYNC = ["--repl-diskless-sync-delay", 0]


class Redis(Deployment):
    MEMBERS, SWITCHES_OVER, IS_REUSED = 1, False, False
    OPTIONS = [*PROMPT_SYNC, "--user", "app", "on", f">{PASSWORD}", *ACL, "+incrby"]

    def __init__(self):
        self.bed = Bed()
        for machine in self.machines:
            self.bed.ask("machine", machine.host, *machine.prefix)
        self.ports = [int(self.bed.ask("url", member).rpartition(":")[2]) for member in range(self.launch())]

    def launch(self):
        """Starts the servers, and returns their number."""
        return len(self.bed.servers(self.MEMBERS, *self.OPTIONS))

    def close(self):
        self.bed.close()

    def connect(self, member, timeout=10):
        return redis.Redis(self.machine(member).host, self.ports[member], socket_timeout=timeout, decode_responses=True)

    def command(self, member, *words):
        with self.connect(member) as connection:
            connection.response_callbacks.clear()
            return connection.execute_command(*words)

    def info(self, member, field):
        found = re.search(rf"^{field}:(.*?)\r?$", self.command(member, "INFO"), re.MULTILINE)
        return found and found[1]

    def url(self, hosts):
        return f"redis://app@{','.join(hosts)}"

    def leader(self):
        return 0

    def pids(self, member):
        return [int(self.info(member, "process_id"))]

    def kill(self, member):
        self.bed.ask("kill", member)

    def start(self, member):
        self.bed.ask("start", member)

    def await_replication(self, member):
        until(lambda: self.info(member, "master_link_status") == "up", "the replica has a copy")

    def sync_every_write(self):
        for member in range(self.MEMBERS):
            self.command(member, "CONFIG", "SET", "appendfsync", "always")
            self.command(member, "CONFIG", "SET", "appendonly", "yes")

    def set_password(self, *passwords):
        for member in range(self.MEMBERS):
            self.command(member, "ACL", "SETUSER", "app", "resetpass", *(f">{password}" for password in passwords))

    def rotate_password(self, password, file):
        """Follows the manual's recipe."""
        self.set_password(PASSWORD, password)
        write_password(file, password)
        self.set_password(password)

    def complaints(self):
        """Includes the failed logins and denied commands."""
        members = range(len(self.ports))
        logs = [f"/proc/{self.info(member, 'process_id')}/cwd/log" for member in range(self.MEMBERS)]
        denied = (entry for member in members for entry in self.command(member, "ACL", "LOG"))
        return matching_lines(logs, r"\d # ") + [f"{it['reason']} {it['object']}: {it['count']} times" for it in denied]

    def writable(self):
        return [member for member in range(self.MEMBERS) if self.info(member, "role") == "master"]

    def leftovers(self, names):
        """A fence key outlives its lock, and so does the registration of a client that has crashed."""
        found = []
        for member in self.writable():
            for key in self.command(member, "KEYS", "*"):
                is_lock = any(name in key for name in names) and not key.endswith(":fence")
                if is_lock or self.command(member, "PTTL", key) == -1:
                    found.append(key)
        return found


class Quorum(Redis):
    MEMBERS, HAS_LEADER = 3, False

    def url(self, hosts):
        return [f"redis://app@{host}" for host in hosts]

    def leader(self):
        return None

    def await_maintenance(self):
        """Follows the manual's recipe for a rolling restart."""
        with quorlock.Client(self.url(self.hosts(self.seeds())), password=PASSWORD) as client:
            until(lambda: not any(status.error or status.guarded for status in client.ping()), "no server is guarded")


class Sentinel(Redis):
    """The members are the servers. The three sentinels follow them in `ports`."""

    MEMBERS, FAILS_OVER, SWITCHES_OVER, REPLICATES_UPDATES = 2, True, True, True

    def launch(self):
        self.ports = [int(url.rpartition(":")[2]) for url in self.bed.servers(self.MEMBERS, *self.OPTIONS)]
        for member in range(1, self.MEMBERS):
            self.follow(member, 0)
        self.bed.ask("watch", 0, 3)
        for sentinel in self.seeds():
            self.bed.cmd(sentinel, "SENTINEL", "SET", "mymaster", "down-after-milliseconds", FAILURE_TIMEOUT_MS)
        return self.MEMBERS + 3

    def follow(self, member, primary):
        self.command(member, "REPLICAOF", self.machine(primary).host, self.ports[primary])
        self.await_replication(member)

    def seeds(self):
        return [self.MEMBERS + sentinel for sentinel in range(3)]

    def url(self, hosts):
        return f"redis+sentinel://app@{','.join(hosts)}/mymaster"

    def primaries(self):
        named = (self.command(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") for sentinel in self.seeds())
        return [self.ports.index(int(port)) for _, port in named]

    def leader(self):
        return sorted(self.primaries())[1]

    def is_replaced(self, member):
        return member not in self.primaries()

    def start(self, member):
        super().start(member)
        self.follow(member, self.leader())

    def writable(self):
        """An old primary keeps its data until the sentinels turn it into a replica."""
        return [self.leader()]

    def switch_over(self):
        def begins():
            with contextlib.suppress(redis.ResponseError):
                return self.command(self.seeds()[0], "SENTINEL", "FAILOVER", "mymaster")

        old = self.leader()
        until(begins, "the sentinels know a healthy replica")
        until(lambda: self.is_replaced(old), "the sentinels name the new primary")


class Cluster(Redis):
    """Three shards with one replica each. All locks share a hash tag, so that every event hits their shard."""

    MEMBERS, FAILS_OVER, SWITCHES_OVER, REPLICATES_UPDATES = 6, True, True, True
    TAG = "{shop}"

    def launch(self):
        self.bed.ask("cluster", 3, "replicas=1", "--cluster-node-timeout", FAILURE_TIMEOUT_MS, *self.OPTIONS, *CLUSTER_ACL)
        owner = int(self.bed.ask("owner", self.TAG))
        self.shard = [owner, owner + 3]
        return 6

    def lock_name(self, name):
        return f"{self.TAG}/{name}"

    def leader(self):
        return int(self.bed.ask("owner", self.TAG))

    def followers(self):
        """Returns the replica of the locks' shard."""
        leader = self.leader()
        return [member for member in self.shard if member != leader]

    def is_replaced(self, member):
        others = [other for other in range(self.MEMBERS) if other != member]
        promoted = any(self.info(other, "role") == "master" for other in self.shard if other != member)
        return promoted and all("cluster_state:ok" in self.command(other, "CLUSTER", "INFO") for other in others)

    def start(self, member):
        super().start(member)
        self.await_replication(member)

    def switch_over(self):
        self.bed.ask("failover", self.TAG)
