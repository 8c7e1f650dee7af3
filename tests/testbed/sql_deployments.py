"""PostgreSQL, MariaDB and MySQL: a primary and an asynchronous replica, both in the URL, with every commit flushed to disk."""

import shutil
import signal

import mysql_servers
import stores
from databases import PASSWORD, USER, program
from deployment import Deployment, matching_lines, until

COMPLAINT = r"(?i)warning|error|fatal|unexpected|could not|aborted"


class Pair(Deployment):
    MEMBERS = 2

    def __init__(self):
        self.members, self.primary = [self.launch(member) for member in range(2)], 0
        self.ports = [member.port for member in self.members]

    def close(self):
        for member in self.members:
            member.close()

    def url(self, hosts):
        return f"{self.members[0].server.scheme}://app@{','.join(hosts)}/shop"

    def leader(self):
        return self.primary

    def pids(self, member):
        return self.members[member].pids()

    def kill(self, member):
        self.members[member].kill()

    def start(self, member):
        self.members[member].start()

    def set_password(self, password):
        self.members[self.primary].set_password(password)

    def complaints(self):
        return matching_lines([member.folder / "log" for member in self.members], COMPLAINT)

    def reset(self):
        self.members[self.primary].wipe()

    def leftovers(self, names):
        primary, keys = self.members[self.primary], [f"lock:{{{name}}}" for name in names]
        return [key for key in keys if primary.left(key) or primary.waiting(key)]


class PostgreSQL(Pair):
    SHUTDOWN = signal.SIGINT
    DURABLE = ["-c", "fsync=on", "-c", "synchronous_commit=on"]
    OPTIONS = [*DURABLE, "-c", "wal_retrieve_retry_interval=500"]

    def __init__(self):
        super().__init__()
        standby = self.members[1]
        standby.kill()
        shutil.rmtree(standby.folder / "data")
        standby.server.run([program("pg_basebackup"), "-D", "data", "--no-sync", "--checkpoint=fast", "-d", self.source(0)])
        self.start_standby(1)

    def launch(self, member):
        return stores.PostgreSQL(*self.OPTIONS, machine=self.machine(member))

    def source(self, member):
        return f"host={self.machine(member).host} port={self.ports[member]} user={USER} password={PASSWORD}"

    def start_standby(self, member):
        standby = self.members[member]
        standby.server.run(["touch", "data/standby.signal"])
        standby.server.options += ["-c", f"primary_conninfo={self.source(1 - member)}"]
        standby.start()

    def switch_over(self):
        """A primary that shuts down cleanly sends all its WAL first, so it can then follow the new one."""
        old, new = self.primary, 1 - self.primary
        until(lambda: self.members[old].sql("SELECT state FROM pg_stat_replication") == "streaming", "the standby streams")
        self.members[old].server.process.send_signal(self.SHUTDOWN)
        self.members[old].server.process.wait()
        self.members[new].sql("SELECT pg_promote()")
        self.primary = new
        self.start_standby(old)

    def stop_replication(self):
        """Lets the standby catch up first."""
        position = self.members[0].sql("SELECT pg_current_wal_lsn()")
        until(lambda: self.members[1].sql(f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t", "the standby has caught up")
        self.kill(1)

    def promote_stale_replica(self):
        self.kill(0)
        self.start(1)
        self.members[1].sql("SELECT pg_promote()")
        self.primary = 1


class MariaDB(Pair):
    KIND = stores.MySQL
    OPTIONS = ["--log-bin=binlog", "--binlog-format=ROW", "--innodb-flush-method=fsync", "--innodb-flush-log-at-trx-commit=1"]
    POSITION, WAIT = "SHOW MASTER STATUS", "MASTER_POS_WAIT"
    FOLLOW = (
        "CHANGE MASTER TO MASTER_HOST='{}', MASTER_PORT={}, MASTER_USER='{}', MASTER_PASSWORD='{}', MASTER_LOG_FILE='{}', "
        "MASTER_LOG_POS={}, MASTER_CONNECT_RETRY=1, MASTER_USE_GTID=no"
    )

    def __init__(self):
        super().__init__()
        self.set_read_only(1, True)
        self.follow(1, self.position(0))

    def launch(self, member):
        return self.KIND(*self.OPTIONS, f"--server-id={member + 1}", "--slave-exec-mode=IDEMPOTENT", machine=self.machine(member))

    def position(self, member):
        return self.members[member].sql(self.POSITION).split()[:2]

    def set_read_only(self, member, is_read_only):
        self.members[member].server.options.append(f"--read-only={is_read_only:d}")
        self.members[member].sql(f"SET GLOBAL read_only = {is_read_only:d}")

    def follow(self, member, position):
        source = self.members[1 - member].server
        self.members[member].sql(self.FOLLOW.format(source.host, source.port, USER, PASSWORD, *position) + "; START REPLICA")

    def switch_over(self):
        """Follows the manual: the old primary becomes read-only, and the replica catches up before it is promoted."""
        old, new = self.primary, 1 - self.primary
        self.set_read_only(old, True)
        assert int(self.members[new].sql("SELECT {}('{}', {}, 50)".format(self.WAIT, *self.position(old)))) >= 0
        self.members[new].sql("STOP REPLICA; RESET REPLICA ALL")
        position = self.position(new)
        self.set_read_only(new, False)
        self.primary = new
        self.follow(old, position)

    def stop_replication(self):
        """Lets the replica catch up first."""
        assert int(self.members[1].sql("SELECT {}('{}', {}, 50)".format(self.WAIT, *self.position(0)))) >= 0
        self.members[1].sql("STOP REPLICA; RESET REPLICA ALL")

    def promote_stale_replica(self):
        self.kill(0)
        self.set_read_only(1, False)
        self.primary = 1


class MySQL84(MariaDB):
    KIND = mysql_servers.MySQL84
    OPTIONS = ["--innodb-flush-method=fsync", "--innodb-flush-log-at-trx-commit=1", "--sync-binlog=1"]
    POSITION, WAIT = "SHOW BINARY LOG STATUS", "SOURCE_POS_WAIT"
    FOLLOW = (
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST='{}', SOURCE_PORT={}, SOURCE_USER='{}', SOURCE_PASSWORD='{}', SOURCE_LOG_FILE='{}', "
        "SOURCE_LOG_POS={}, SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=1000, SOURCE_SSL=1"
    )

    def launch(self, member):
        return self.KIND(*self.OPTIONS, f"--server-id={member + 1}", "--replica-exec-mode=IDEMPOTENT", machine=self.machine(member))


class MySQL9(MySQL84):
    KIND = mysql_servers.MySQL9
