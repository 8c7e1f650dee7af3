"""An etcd cluster and a ZooKeeper ensemble of three members each, with authentication and with every write flushed to disk."""

import contextlib
import re
import subprocess
import time

import stores
from databases import PASSWORD
from deployment import Deployment, matching_lines, until, write_password
from znodes import digest


class Consensus(Deployment):
    MEMBERS, FAILS_OVER = 3, True

    def __init__(self, store):
        self.store, self.ports = store, [int(host.rpartition(":")[2]) for host in store.hosts]

    def close(self):
        self.store.close()

    def leader(self):
        return self.store.leader()

    def pids(self, member):
        return [self.store.members[member].pid]

    def kill(self, member):
        self.store.kill(member)

    def start(self, _member):
        self.store.start()

    def complaints(self):
        """Leaves out those about the machine's load."""
        lines = matching_lines(self.store.folder.glob("**/*log"), r'"level":"(warn|error)"|WARN|ERROR')
        return [line for line in lines if not re.search("took too long|slow fdatasync|heartbeat|fsync-ing|ReadIndex|request stats", line)]

    def reset(self):
        self.store.wipe()

    def leftovers(self, names):
        keys = [f"lock:{{{name}}}" for name in names]
        return [key for key in keys if self.store.left(key) or self.store.waiting(key)]


class AuthenticatedEtcd(stores.Etcd):
    login = []

    def ctl(self, *words):
        return super().ctl(*self.login, *words)


class SupportedEtcd(AuthenticatedEtcd):
    BIN = stores.PROGRAMS.parents[1] / "etcd-3.5/usr/bin"


class NewestEtcd(AuthenticatedEtcd):
    BIN = stores.PROGRAMS.parents[1] / "etcd-3.7/usr/bin"


class Etcd(Consensus):
    STORE = SupportedEtcd

    def __init__(self):
        super().__init__(self.STORE("--unsafe-no-fsync=false", "--bcrypt-cost=4", members=3))
        users = [f"user add root:{PASSWORD}", "user grant-role root root", f"user add app:{PASSWORD}"]
        role = ["role add locks", "role grant-permission locks readwrite lock: --prefix", "user grant-role app locks"]
        for command in [*users, *role, "auth enable"]:
            self.store.ctl(*command.split())
        self.store.login = [f"--user=root:{PASSWORD}"]

    def url(self, hosts):
        return f"etcd://app@{','.join(hosts)}"

    def ask(self, member, *words, **options):
        command = [self.store.BIN / "etcdctl", f"--endpoints={self.store.hosts[member]}", "-wjson", *self.store.login, *words]
        return subprocess.run(command, capture_output=True, text=True, check=True, **options).stdout

    def is_replaced(self, member):
        with contextlib.suppress(subprocess.CalledProcessError):
            return self.ask((member + 1) % 3, "--dial-timeout=500ms", "--command-timeout=500ms", "put", "probe", "")

    def switch_over(self):
        self.store.elect_another_leader()

    def set_password(self, password):
        self.ask(self.leader(), "user", "passwd", "app", "--interactive=false", input=f"{password}\n")

    def rotate_password(self, password, file):
        """Follows the manual's recipe."""
        write_password(file, password)
        self.set_password(password)


class Etcd34(Etcd):
    STORE = AuthenticatedEtcd


class Etcd37(Etcd):
    STORE = NewestEtcd


class ZooKeeper(Consensus):
    SWITCHES_OVER = False

    def __init__(self, *options):
        super().__init__(stores.ZooKeeper("forceSync=yes", *options, members=3))

    def url(self, hosts):
        return f"zookeeper://app@{','.join(hosts)}{self.store.CHROOT}"

    def is_replaced(self, member):
        """A follower of the old leader still calls itself a follower, so one of the others must be the leader."""
        return sorted(self.store.mode(other) for other in range(3) if other != member) == ["follower", "leader"]

    def set_password(self, *passwords):
        def is_set():
            # A node may be deleted during the walk.
            with contextlib.suppress(RuntimeError):
                self.store.set_acl(*(f"digest:{digest('app', password)}:cdrwa" for password in passwords))
                return True

        until(is_set, "all nodes have the ACL")

    def rotate_password(self, password, file):
        """Follows the manual's recipe, including its pause."""
        self.set_password(PASSWORD, password)
        time.sleep(10)
        self.set_password(PASSWORD, password)
        write_password(file, password)
        self.set_password(password)
