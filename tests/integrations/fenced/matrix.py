"""Which databases and isolation levels a test runs on."""

import pytest

INNODB = ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
# As in the other suites, "mysql" is MariaDB. PostgreSQL treats READ UNCOMMITTED as READ COMMITTED.
LEVELS = {"sqlite": ["SERIALIZABLE"], "postgresql": INNODB[1:], "mysql": [*INNODB, "SNAPSHOT"], "mysql-8.4": INNODB, "mysql-9": INNODB}


def case(database, *values):
    """Runs in the worker that has this server. Oracle's MySQL is slow to start."""
    return pytest.param(database, *values, marks=[pytest.mark.xdist_group(database), *[pytest.mark.slow] * database.startswith("mysql-")])


def on_databases(*names):
    """By default, one version of each database."""
    return pytest.mark.parametrize("database", [case(name) for name in names or ("sqlite", "postgresql", "mysql", "mysql-9")])


at_every_level = pytest.mark.parametrize(("database", "level"), [case(name, level) for name, levels in LEVELS.items() for level in levels])
DRIVERS = [*(case(name, None) for name in LEVELS), case("postgresql", "psycopg2"), case("postgresql", "pg8000"), case("mysql", "mysql.connector")]
