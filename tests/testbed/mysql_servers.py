"""Oracle's MySQL 8.4 and 9, with the interface of `stores.MySQL`, which runs MariaDB.

The servers keep the defaults that matter to a client: `caching_sha2_password`, the binary log, and TLS with a certificate that they generate.
"""

from pathlib import Path

import databases
import stores
from databases import LOCAL, PASSWORD, USER, Machine

TARGET = Path(__file__).resolve().parents[2] / "target"
SMALL = [
    "--innodb-buffer-pool-size=32M",
    "--innodb-log-buffer-size=4M",
    "--innodb-redo-log-capacity=16M",
    "--innodb-flush-method=nosync",
    "--innodb-doublewrite=OFF",
    "--sync-binlog=0",
    "--performance-schema-digests-size=100",
    "--performance-schema-error-size=0",
    "--performance-schema-events-statements-history-long-size=0",
]


class Mysqld(databases.Database):
    PACKAGE: str

    def __init__(self, folder: Path, machine: Machine = LOCAL) -> None:
        super().__init__("mysql", "quorlock", folder, machine)

    def mysqld(self) -> list[str]:
        program = TARGET / self.PACKAGE / "bin/mysqld"
        if not program.exists():
            raise RuntimeError(f"{program} is missing: run `make target/{self.PACKAGE}`")
        return [str(program.resolve()), "--no-defaults", f"--datadir={self.folder}/data", f"--tmpdir={self.folder}", *SMALL]

    def install(self) -> list[str]:
        (self.folder / "init.sql").write_text(
            f"CREATE DATABASE {self.database};\n"
            f"CREATE USER '{USER}'@'%' IDENTIFIED BY '{PASSWORD}';\n"
            f"GRANT ALL ON *.* TO '{USER}'@'%' WITH GRANT OPTION;\n"
        )
        return [*self.mysqld(), "--initialize-insecure", f"--init-file={self.folder}/init.sql"]

    def serve(self) -> list[str]:
        address = [f"--bind-address={self.host}", f"--port={self.port}", "--skip-name-resolve", f"--socket={self.folder}/mysql.sock"]
        return [*self.mysqld(), *address, "--mysqlx=OFF", "--pid-file=mysql.pid"]

    def query(self) -> tuple[list[str], dict[str, str]]:
        """Uses the socket, on which MariaDB's client can log in with `caching_sha2_password` whatever the TLS settings are."""
        where = [f"--socket={self.folder}/mysql.sock", "-u", "root", "--connect-timeout=20", self.database]
        return [databases.program("mariadb"), "--no-defaults", "--default-character-set=utf8mb4", *where, "-e", "SELECT 1"], {}


class Mysqld84(Mysqld):
    PACKAGE = "mysql-8.4"


class Mysqld9(Mysqld):
    PACKAGE = "mysql-9"


class OracleMySQL(stores.MySQL):
    def command(self, statement: str) -> tuple[list[str], dict[str, str]]:
        """MySQL 9 cannot read the older process list while a statement has an emoji."""
        return super().command(statement.replace("information_schema.PROCESSLIST", "performance_schema.processlist"))

    def cut(self) -> None:
        """MySQL has no KILL USER."""
        for session in self.numbers("SELECT ID FROM performance_schema.processlist WHERE USER = 'app'"):
            try:
                self.sql(f"KILL {session}")
            except RuntimeError as error:
                if "Unknown thread" not in str(error):
                    raise


class MySQL84(OracleMySQL):
    KIND = Mysqld84


class MySQL9(OracleMySQL):
    KIND = Mysqld9


KINDS = {"mysql-8.4": MySQL84, "mysql-9": MySQL9}
