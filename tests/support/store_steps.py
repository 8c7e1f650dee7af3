"""Runs the testbed's commands on PostgreSQL, etcd, MariaDB or ZooKeeper, for tests/src/store.rs.

    python3 tests/store_steps.py postgresql|etcd|mysql|zookeeper

The first line of output is the database's address and URL. Each line of input is a command as a JSON array of words, and is answered with
`ok ANSWER` or `error TEXT`. One database stands for any number of servers, so a command's server number is ignored.
"""

import contextlib
import json
import subprocess
import sys

from databases import HOST, PASSWORD
from stores import KINDS, PROGRAMS, Etcd, Sql, Store


class EtcdWithLogin(Etcd):
    """Needs no login until `set_password` is called."""

    def __init__(self) -> None:
        self.login: list[str] = []
        super().__init__("--bcrypt-cost=4")
        for step in ["user add root:root", "user add app:unused", "role add locks", "role grant-permission locks readwrite lock: --prefix"]:
            self.ctl(*step.split())
        self.ctl("user", "grant-role", "app", "locks")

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
    def __init__(self, store: Store) -> None:
        self.store, self.password_file = store, store.folder / "app-password"

    def renew(self) -> None:
        """Undoes whatever the last scenario did, even if it failed halfway."""
        if not self.store.pids():
            self.store.start()
        self.store.thaw()
        self.store.wipe()
        if self.password_file.exists():
            self.password_file.unlink()
            self.store.reset_password() if isinstance(self.store, EtcdWithLogin) else self.store.set_password(PASSWORD)

    def rotate(self, password: str) -> str:
        written = self.password_file.with_suffix(".new")
        written.write_text(f"{password}\n")
        written.rename(self.password_file)
        self.store.set_password(password)
        return str(self.password_file)

    def run(self, words: list[str]) -> str:
        store = self.store
        match words:
            case ["renew"]:
                self.renew()
            case ["rotate", password]:
                return self.rotate(password)
            case ["freeze" | "thaw" | "kill" | "start" as action, _]:
                getattr(store, action)()
            case ["flush", _]:
                store.wipe()
            case ["is-held", _, key]:
                return json.dumps(bool(store.left(key)))
            case ["remaining", _, key]:
                return str(max(store.left(key), default=0))
            case ["waiters", _, key]:
                return str(store.waiting(key))
            case ["token" | "label" as field, _, key]:
                holders = store.holders(key)
                return json.dumps((getattr(holders[0], field) or None) if holders else None, ensure_ascii=False)
            case ["delete" | "purge" as action, _, key]:
                was_held = bool(store.left(key))
                store.drop(key) if action == "delete" else store.purge(key)
                return json.dumps(was_held)
            case ["set-holder", _, key, token, ms]:
                store.drop(key)
                store.add_holder(key, token, int(ms))
            case ["stored-fence", _, key] if isinstance(store, Sql):
                return json.dumps(max(store.stored_fences(key), default=None))
            case ["set-fence", _, key, fence] if isinstance(store, Sql):
                store.set_fence(key, int(fence))
            case _:
                raise RuntimeError(f"not a command on this backend: {' '.join(words)}")
        return ""


def main(kind: str) -> None:
    with contextlib.closing((KINDS | {"etcd": EtcdWithLogin})[kind]()) as store:
        print(f"{HOST}:{store.port} {store.url}", flush=True)
        steps = Steps(store)
        sys.stdout.reconfigure(encoding="utf-8")
        for line in sys.stdin.buffer:
            try:
                print("ok", steps.run(json.loads(line)), flush=True)
            except (RuntimeError, OSError, subprocess.SubprocessError) as error:
                print("error", *str(error).split(), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
