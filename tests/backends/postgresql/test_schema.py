"""Installing and upgrading the schema, and who owns it."""


import psycopg
import pytest
from bed import ROOT
from databases import PASSWORD, program
from manual import pages
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY, SCHEMA_VERSION, SCHEMA_VERSION_QUERY, assert_refused

pytestmark = on_backends("postgresql")

GRANTS = "GRANT USAGE ON SCHEMA quorlock TO {0}; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO {0}"


def test_a_precreated_schema_is_used_unless_a_stranger_owns_it(server, drop_schema, connect):
    server.sql("CREATE SCHEMA quorlock; GRANT ALL ON SCHEMA quorlock TO app")
    assert connect().acquire("job").release()
    drop_schema()
    server.sql("CREATE SCHEMA quorlock AUTHORIZATION app")
    assert connect(server.url_of("admin")).acquire("job").release()
    assert server.sql("SELECT DISTINCT proowner::regrole FROM pg_proc WHERE pronamespace = 'quorlock'::regnamespace") == "app"
    drop_schema()
    server.sql("CREATE USER stranger; CREATE SCHEMA quorlock AUTHORIZATION stranger; GRANT ALL ON SCHEMA quorlock TO app")
    assert_refused(connect(), "belongs to the user stranger.*quorlock ping")


def test_only_a_missing_privilege_gets_advice_on_grants(server, connect, stack):
    server.sql("CREATE DATABASE bare")
    stack.callback(server.sql, "DROP DATABASE bare WITH (FORCE)")
    as_app, as_admin = (server.url_of(user).replace("/shop", "/bare") for user in ("app", "admin"))
    assert_refused(connect(as_app), "permission denied.*quorlock ping.*GRANT USAGE")
    with psycopg.connect(as_admin) as admin:
        admin.execute("DROP EXTENSION plpgsql")
    assert_refused(connect(as_admin), '"plpgsql" does not exist(?!.*(GRANT|quorlock ping))')


def test_the_database_owner_can_dump_a_schema_that_an_administrator_installed(server, url, drop_schema, connect, start):
    assert connect(server.url_of("admin")).ping(30)[0].error is None
    server.sql(GRANTS.format("app"))
    with connect().lock("job"):
        assert "COPY quorlock.places" in start(program("pg_dump"), url).exits().out


def test_schema_version_1_is_used_and_upgraded(server, drop_schema, connect, pool):
    first = (ROOT / "tests/compatibility/formats/2/postgresql.sql").read_text()
    server.sql(f"SET check_function_bodies = off; {first}; {GRANTS.format('app')}")
    token = "0" * 73
    server.sql(f"SET ROLE app; SELECT quorlock.take('{KEY}', '{token}', {2**32}, {2**32}, 600000000, 'old', NULL, 1000000)")
    client = connect()
    assert client.inspect("job").holder.label == "old" and client.acquire("other").release()
    assert server.sql(SCHEMA_VERSION_QUERY["postgresql"]) == "1", "app may not upgrade"
    signatures = "SELECT proname, pg_get_function_arguments(oid), prorettype, proacl FROM pg_proc WHERE pronamespace = 'quorlock'::regnamespace"
    before = set(server.sql(signatures).splitlines())
    owners = [connect(server.url_of("admin")) for _ in range(4)]
    assert list(pool.map(lambda owner: owner.try_acquire("job"), owners)) == [None] * 4
    assert server.sql(SCHEMA_VERSION_QUERY["postgresql"]) == SCHEMA_VERSION["postgresql"]
    assert before <= set(server.sql(signatures).splitlines())
    assert server.sql(f"SET ROLE app; SELECT quorlock.release('{KEY}', '{token}', 0, 1000000)") == "t"
    assert client.acquire("job", wait=0).release()


@pytest.mark.parametrize("stored_format", [5, 6, 7])
def test_the_callers_of_a_released_format_share_the_queue_with_this_version(server, url, drop_schema, connect, pool, stack, stored_format):
    """Format 5 has schema version 4, and the later formats have the version of their number."""
    server.sql((ROOT / f"tests/compatibility/formats/{stored_format}/postgresql.sql").read_text())
    server.sql(GRANTS.format("app"))
    holder, waiter, leaver = "1" * 73, "2" * 73, "2" * 72 + "3"
    # A waiter counts as alive while its client holds this lock.
    stack.enter_context(psycopg.connect(url, autocommit=True)).execute("SELECT pg_advisory_lock_shared(hashtextextended(%s, 1))", [waiter[:32]])

    def take(token, ticket=600000000):
        return server.sql(f"SET ROLE app; SELECT got FROM quorlock.take('{KEY}', '{token}', {2**32}, {2**32}, 600000000, 'old', {ticket}, 60000000)")

    def release(token):
        return server.sql(f"SET ROLE app; SELECT quorlock.release('{KEY}', '{token}', 0, 60000000)") == "t"

    first = int(take(holder))
    assert take(waiter) == take(leaver, ticket=600000001) == ""
    client = connect()
    last = pool.submit(client.acquire, "job", wait=60)
    eventually(lambda: client.inspect("job").waiters == 3)
    # An administrator's client upgrades the schema, if there is a later version.
    assert connect(server.url_of("admin")).inspect("job").holder.label == "old"
    # Format 5 leaves the queue with a release, and the later ones with a ticket of -1.
    assert not (take(leaver, ticket=-1) if stored_format >= 6 else release(leaver))
    assert client.inspect("job").waiters == 2
    assert release(holder)
    second = int(take(waiter))
    assert not last.done() and release(waiter)
    assert first < second < last.result().fence and last.result().release()


def test_listing_jobs_names_the_grant_that_it_needs(server, url, drop_schema, connect, start):
    assert connect(server.url_of("admin")).ping(30)[0].error is None
    server.sql(GRANTS.format("app") + "; REVOKE SELECT ON quorlock.kept FROM app, pg_database_owner")
    connect().scheduled("job", every=60).run(lambda run: None)
    grant = 'GRANT SELECT (key) ON quorlock.kept TO "app"'
    assert grant in start("quorlock", "status", "--jobs").exits(77).err
    server.sql(grant)
    assert start("quorlock", "status", "--jobs").exits().out.startswith("job:\n")


def test_maintenance_that_blocks_an_upgrade_fails_no_login(server, drop_schema, connect, stack):
    server.sql("SET ROLE app;" + (ROOT / "tests/compatibility/formats/6/postgresql.sql").read_text())
    # VACUUM, ANALYZE and REINDEX CONCURRENTLY take this lock.
    maintenance = stack.enter_context(psycopg.connect(server.url_of("admin")))
    maintenance.execute("LOCK quorlock.places IN SHARE UPDATE EXCLUSIVE MODE")
    assert connect(server.url + "?options=-cstatement_timeout%3D2500ms").acquire("job", wait=20).release()
    assert server.sql(SCHEMA_VERSION_QUERY["postgresql"]) == "6"
    maintenance.rollback()
    assert connect().acquire("job").release()
    assert server.sql(SCHEMA_VERSION_QUERY["postgresql"]) == SCHEMA_VERSION["postgresql"]


def test_a_first_installation_waits_for_another_one(server, drop_schema, connect, pool, stack):
    other = stack.enter_context(psycopg.connect(server.url_of("admin")))
    other.execute("SELECT pg_advisory_xact_lock(hashtextextended('quorlock schema', 2))")
    acquire = pool.submit(connect().acquire, "job")
    eventually(lambda: server.sql("SELECT count(*) FROM pg_locks WHERE NOT granted AND waitstart < now() - interval '0.5 s'") == "1")
    other.rollback()
    assert acquire.result().release()


def test_a_first_user_who_may_not_create_the_schema_gets_the_advice_for_rotating_users(server, drop_schema, connect, stack):
    stack.callback(server.sql, "DROP USER may")
    server.sql(f"CREATE USER may PASSWORD '{PASSWORD}'")
    assert_refused(connect(server.url_of("may")), "denied for database.*users rotate.*Setup and permissions.*docs/postgresql.md")


@pytest.mark.parametrize("is_installed", [False, True])
def test_rotating_users_share_the_schema_after_the_steps_of_the_guide(server, drop_schema, connect, stack, is_installed):
    def printed(start):
        return pages.find(f"{start}[^;`]*").replace("shared_role", "app").replace("first_user", "march")

    stack.callback(server.sql, "DROP SCHEMA IF EXISTS quorlock CASCADE; DROP USER IF EXISTS march, april")
    server.sql(";".join(f"CREATE USER {user} PASSWORD '{PASSWORD}' IN ROLE app" for user in ("march", "april")))
    if not is_installed:
        server.sql(printed("CREATE SCHEMA quorlock"))
    with connect(server.url_of("march")) as first:
        assert first.acquire("job").release()
    if is_installed:
        assert_refused(connect(server.url_of("april")), "users rotate.*Setup and permissions.*docs/postgresql.md")
        assert "\n## Setup and permissions\n" in (ROOT / "docs/postgresql.md").read_text()
        server.sql(printed("REASSIGN OWNED"))
    with connect(server.url_of("april")).lock("job"):
        server.sql("DROP OWNED BY march; DROP USER march")
        assert connect().try_acquire("job") is None
