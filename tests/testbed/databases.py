#!/usr/bin/env python3
"""A real PostgreSQL and a real MariaDB of one's own, for tests.

    python3 tests/testbed/databases.py

Both live in a fresh temporary directory and listen on free ports of the loopback only. When both answer queries, one
line of JSON says where they are: `{"postgresql": {"host", "port", "user", "password", "database", "url"}, "mariadb": {…}}`.
They run until standard input closes. Then they end, and what they wrote is gone. They end with this process, too.
"""

import glob
import json
import os
import pwd
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HOST, USER = "127.0.0.1", "admin"
PASSWORD = secrets.token_hex(8)
"""No other database on our port would answer to it."""
READY_WITHIN = 120
"""Seconds. It takes two or three; a loaded machine may need more."""
ATTEMPTS = 5
"""What a database that was killed has left may be in its way for a moment."""
PLACES = [*sorted(glob.glob("/usr/lib/postgresql/*/bin"), reverse=True), os.environ.get("PATH", ""), "/usr/sbin"]


def program(name: str) -> str:
    """Where it is; Debian keeps most of PostgreSQL out of the PATH."""
    found = shutil.which(name, path=os.pathsep.join(PLACES))
    if found is None:
        sys.exit(f"databases: {name} is not here; tools/setup.sh installs what is needed")
    return found


def unprivileged() -> list[str]:
    """What to put before a command. A database refuses to run as root, and ends when this process dies."""
    command = ["setpriv", "--pdeathsig", "QUIT"]
    if os.geteuid() == 0:
        user = pwd.getpwnam("nobody")
        command += ["--reuid", str(user.pw_uid), "--regid", str(user.pw_gid), "--clear-groups"]
    return [*command, "--"]


class Machine(NamedTuple):
    """Where a server runs."""

    host: str = HOST
    prefix: tuple[str, ...] = ()
    """The words that run a command there, as a user other than root."""


LOCAL = Machine()

_reserved: list[socket.socket] = []


def free_port() -> int:
    """It stays ours: a socket that is bound, and does not listen, lets only a server have it that asks for this very port."""
    holder = socket.socket()
    holder.bind((HOST, 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    _reserved.append(holder)
    port: int = holder.getsockname()[1]
    return port


class Database:
    """How to install, start and ask one."""

    def __init__(self, scheme: str, database: str, folder: Path, machine: Machine) -> None:
        self.scheme, self.database, self.folder = scheme, database, folder
        self.host, self.prefix = machine.host, machine.prefix or unprivileged()
        self.port = free_port()
        self.options: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    def where(self) -> dict[str, object]:
        url = f"{self.scheme}://{USER}:{PASSWORD}@{self.host}:{self.port}/{self.database}"
        login = {"user": USER, "password": PASSWORD, "database": self.database}
        return {"host": self.host, "port": self.port, **login, "url": url}

    def install(self) -> list[str]:
        """The command that fills the folder."""
        raise NotImplementedError

    def serve(self) -> list[str]:
        """The command that is the database."""
        raise NotImplementedError

    def query(self) -> tuple[list[str], dict[str, str]]:
        """A command that succeeds when the database answers, and its environment."""
        raise NotImplementedError

    def run(self, command: list[str]) -> None:
        done = subprocess.run([*self.prefix, *command], cwd=self.folder, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{command[0]}: {done.stdout}{done.stderr}")

    def start(self) -> None:
        """Returns when it answers."""
        for _ in range(ATTEMPTS):
            with open(self.folder / "log", "wb") as log:
                self.process = subprocess.Popen(
                    [*self.prefix, *self.serve(), *self.options], cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            if self.answers():
                return
        raise RuntimeError(f"{self.scheme} does not start:\n" + (self.folder / "log").read_text(errors="replace"))

    def answers(self) -> bool:
        """Waits for it; false if it ended by itself."""
        assert self.process is not None
        end = time.monotonic() + READY_WITHIN
        command, environment = self.query()
        while self.process.poll() is None:
            asked = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=False)
            if asked.returncode == 0 and self.process.poll() is None:
                return True
            if time.monotonic() > end:
                raise RuntimeError(f"{self.scheme} does not answer: {asked.stderr}")
            time.sleep(0.05)
        return False

    def stop(self) -> None:
        if self.process is not None:
            self.process.send_signal(signal.SIGQUIT)
            try:
                self.process.wait(20)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()


class PostgreSQL(Database):
    def __init__(self, folder: Path, machine: Machine = LOCAL) -> None:
        super().__init__("postgresql", "postgres", folder, machine)

    def install(self) -> list[str]:
        (self.folder / "password").write_text(PASSWORD)
        login = ["--username", USER, "--pwfile", "password", "--auth", "scram-sha-256"]
        return [program("initdb"), "--pgdata", "data", "--no-sync", "--encoding", "UTF8", "--locale", "C", *login]

    def serve(self) -> list[str]:
        settings = {
            "listen_addresses": self.host,
            "unix_socket_directories": "",
            "fsync": "off",
            "synchronous_commit": "off",
            "full_page_writes": "off",
        }
        options = [word for name, value in settings.items() for word in ("-c", f"{name}={value}")]
        return [program("postgres"), "-D", "data", "-p", str(self.port), *options]

    def query(self) -> tuple[list[str], dict[str, str]]:
        where = ["-h", self.host, "-p", str(self.port), "-U", USER, "-d", self.database]
        environment = {"PGPASSWORD": PASSWORD, "PGCONNECT_TIMEOUT": "20"}
        return [program("psql"), "--no-psqlrc", "-w", *where, "-c", "SELECT 1"], environment


class MariaDB(Database):
    def __init__(self, folder: Path, machine: Machine = LOCAL) -> None:
        super().__init__("mysql", "quorlock", folder, machine)

    def install(self) -> list[str]:
        (self.folder / "init.sql").write_text(
            f"CREATE DATABASE IF NOT EXISTS {self.database};\n"
            f"CREATE OR REPLACE USER '{USER}'@'%' IDENTIFIED BY '{PASSWORD}';\n"
            f"GRANT ALL ON *.* TO '{USER}'@'%' WITH GRANT OPTION;\n"
        )
        options = ["--skip-test-db", "--auth-root-authentication-method=normal", "--innodb-flush-method=nosync"]
        return [program("mariadb-install-db"), "--no-defaults", f"--datadir={self.folder}/data", f"--tmpdir={self.folder}", *options]

    def serve(self) -> list[str]:
        files = [f"--datadir={self.folder}/data", f"--init-file={self.folder}/init.sql", "--pid-file=mariadb.pid"]
        address = [f"--bind-address={self.host}", f"--port={self.port}", "--skip-name-resolve", "--socket=mariadb.sock"]
        quick = ["--innodb-flush-method=nosync", "--innodb-flush-log-at-trx-commit=0", "--innodb-buffer-pool-size=32M"]
        return [program("mariadbd"), "--no-defaults", f"--tmpdir={self.folder}", *files, *address, *quick]

    def query(self) -> tuple[list[str], dict[str, str]]:
        where = ["-h", self.host, "-P", str(self.port), "-u", USER, "--connect-timeout=20", self.database]
        return [program("mariadb"), "--no-defaults", *where, "-e", "SELECT 1"], {"MYSQL_PWD": PASSWORD}


def ends(*_: object) -> None:
    sys.exit(0)


def main() -> None:
    signal.signal(signal.SIGTERM, ends)
    signal.signal(signal.SIGINT, ends)
    with tempfile.TemporaryDirectory(prefix="quorlock-databases-") as folder:
        databases: dict[str, Database] = {}
        kinds: dict[str, Callable[[Path], Database]] = {"postgresql": PostgreSQL, "mariadb": MariaDB}
        for name, kind in kinds.items():
            home = Path(folder, name)
            home.mkdir()
            databases[name] = kind(home)
        if os.geteuid() == 0:
            for path in (Path(folder), *Path(folder).iterdir()):
                shutil.chown(path, "nobody")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda database: database.run(database.install()), databases.values()))
        try:
            # From this thread: a database ends with the thread that started it.
            for database in databases.values():
                database.start()
            print(json.dumps({name: database.where() for name, database in databases.items()}), flush=True)
            while sys.stdin.buffer.read(4096):
                pass
        finally:
            for database in databases.values():
                database.stop()


if __name__ == "__main__":
    main()
