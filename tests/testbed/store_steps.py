"""Runs the testbed's commands on PostgreSQL, etcd, MariaDB or ZooKeeper, for tests/testbed/src/store.rs.

    python3 tests/testbed/store_steps.py postgresql|etcd|mysql|mysql-8.4|mysql-9|zookeeper

The first line of output is the database's address and URL. Each line of input is a command as a JSON array of words, and is answered with
`ok ANSWER` or `error TEXT`. One database stands for any number of servers, so a command's server number is ignored.
"""

import contextlib
import json
import subprocess
import sys

import mysql_servers
from databases import HOST, PASSWORD
from stores import KINDS, PROGRAMS, Etcd, Sql, Store


class EtcdWithLogin(Etcd):
    """Needs no login until `set_password` is called."""

    def __init__(self) -> None:
        self.login: list[str] = []
        super().__init__("--bcrypt-cost=4")
        self.add_users("unused")

    def ctl(self, *words: str) -> object:
        return super().ctl(*self.login, *words)

    def set_password(self, password: str) -> None:
        if not self.login:
            self.ctl("auth", "enable")
            self.login = ["--user=root:root"]
        command = [PROGRAMS / "bin/etcdctl", f"--endpoints={self.hosts[0]}", *self.login, "user", "passwd", "app", "--interactive=false"]
        subprocess.run(command, input=f"{password}\n", text=True, stdout=subprocess.DEVNULL, check=True, timeout=60)

    def reset_password(self) -> None:
        self.ctl("auth", "disable")
        self.login = []


class Steps:
    def __init__(self, server: Store) -> None:
        self.server, self.password_file = server, server.folder / "app-password"

    def renew(self) -> None:
        """Undoes whatever the last scenario did, even if it failed halfway."""
        if not self.server.pids():
            self.server.start()
        self.server.thaw()
        self.server.wipe()
        if self.password_file.exists():
            self.password_file.unlink()
            self.server.reset_password() if isinstance(self.server, EtcdWithLogin) else self.server.set_password(PASSWORD)

    def rotate(self, password: str) -> str:
        written = self.password_file.with_suffix(".new")
        written.write_text(f"{password}\n")
        written.rename(self.password_file)
        self.server.set_password(password)
        return str(self.password_file)

    def run(self, words: list[str]) -> str:
        server = self.server
        match words:
            case ["renew"]:
                self.renew()
            case ["rotate", password]:
                return self.rotate(password)
            case ["freeze" | "thaw" | "kill" | "start" as action, _]:
                getattr(server, action)()
            case ["flush", _]:
                server.wipe()
            case ["is-held", _, key]:
                return json.dumps(bool(server.left(key)))
            case ["remaining", _, key]:
                return str(max(server.left(key), default=0))
            case ["waiters", _, key]:
                return str(server.waiting(key))
            case ["token" | "label" as field, _, key]:
                holders = server.holders(key)
                return json.dumps((getattr(holders[0], field) or None) if holders else None, ensure_ascii=False)
            case ["delete" | "purge" as action, _, key]:
                was_held = bool(server.left(key))
                server.drop(key) if action == "delete" else server.purge(key)
                return json.dumps(was_held)
            case ["set-holder", _, key, token, ms]:
                server.drop(key)
                server.add_holder(key, token, int(ms))
            case ["stored-fence", _, key] if isinstance(server, Sql):
                return json.dumps(max(server.stored_fences(key), default=None))
            case ["set-fence", _, key, fence] if isinstance(server, Sql):
                server.set_fence(key, int(fence))
            case _:
                raise RuntimeError(f"not a command on this backend: {' '.join(words)}")
        return ""


def main(backend: str) -> None:
    with contextlib.closing((KINDS | mysql_servers.KINDS | {"etcd": EtcdWithLogin})[backend]()) as server:
        print(f"{HOST}:{server.port} {server.url}", flush=True)
        steps = Steps(server)
        sys.stdout.reconfigure(encoding="utf-8")
        for line in sys.stdin.buffer:
            try:
                print("ok", steps.run(json.loads(line)), flush=True)
            except (RuntimeError, OSError, subprocess.SubprocessError) as error:
                print("error", *str(error).split(), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
