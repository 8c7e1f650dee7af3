"""The manual's migrations create the fence table, and later ones keep it."""

import textwrap

import pytest
import sqlalchemy
from manual import pages
from quorlock.sql import create_fence_table, fenced_transaction

from .bank import django_settings, run
from .matrix import on_databases
from .recipes import ORMS, recipes

pytestmark = pytest.mark.slow


def assert_can_claim(db, lease):
    with fenced_transaction(db, lease):
        assert run(db, "SELECT fence FROM quorlock_fences") == [lease.fence]


@on_databases()
def test_alembic_creates_the_table_and_autogenerate_keeps_it(empty_database, connect, leases, start, tmp_path):
    upgrade, configure = recipes("alembic")
    (tmp_path / "migrations/versions").mkdir(parents=True)
    (tmp_path / "alembic.ini").write_text("[alembic]\nscript_location = migrations\n")
    imports = "from alembic import op\nfrom quorlock.sql import create_fence_table\n"
    (tmp_path / "migrations/versions/first.py").write_text(f"{imports}revision, down_revision = 'first', None\n{upgrade}")
    (tmp_path / "migrations/env.py").write_text(
        "import sqlalchemy\nfrom alembic import context\ntarget_metadata = sqlalchemy.MetaData()\n"
        f"with sqlalchemy.create_engine({empty_database.replace('mysql:', 'mysql+pymysql:')!r}).connect() as connection:\n"
        + textwrap.indent(f"{configure}with context.begin_transaction():\n    context.run_migrations()\n", "    ")
    )
    for command in (["upgrade", "head"], ["check"]):  # `check` fails if autogenerate would change anything.
        start("python", "-B", "-m", "alembic", *command, PYTHONPATH=str(ORMS / "python")).exits()
    assert_can_claim(connect(), leases[1])


@on_databases("sqlite", "postgresql")
def test_the_table_is_created_in_the_callers_transaction(empty_database, connect, leases):
    engine = sqlalchemy.create_engine(empty_database, poolclass=sqlalchemy.NullPool)
    with engine.begin() as db:
        db.exec_driver_sql("CREATE TABLE ledger (id INTEGER)")
    for end in ("rollback", "commit"):
        with engine.connect() as db:
            db.exec_driver_sql("INSERT INTO ledger VALUES (1)")
            create_fence_table(db)
            getattr(db, end)()
        assert sqlalchemy.inspect(engine).has_table("quorlock_fences") == (end == "commit")
    assert_can_claim(connect(), leases[1])


@on_databases()
def test_djangos_migration_can_be_squashed(empty_database, connect, leases, start, tmp_path):
    (folder := tmp_path / "shop/migrations").mkdir(parents=True)
    (folder / "__init__.py").touch()
    migration = pages.file("shop/migrations/0001_fence_table.py")
    (folder / "0001_fence_table.py").write_text(migration)
    (folder / "0002_next.py").write_text(migration + "    dependencies = [('shop', '0001_fence_table')]\n")
    databases = {"default": django_settings(empty_database)}
    (tmp_path / "settings.py").write_text(f"import pymysql\npymysql.install_as_MySQLdb()\nINSTALLED_APPS = ['shop']\nDATABASES = {databases}\n")

    def manage(*words):
        return start("python", "-B", "-m", "django", *words, "--settings", "settings").exits().out

    assert "Manual porting" not in manage("squashmigrations", "shop", "0002", "--no-input")
    assert "Applying shop.0001_squashed_0002_next" in manage("migrate")
    manage("migrate", "shop", "zero")
    assert_can_claim(connect(), leases[1])
