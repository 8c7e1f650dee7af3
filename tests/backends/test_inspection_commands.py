"""`status`, `watch` and `doctor` leave a database as it is, also as an administrator, and also if no client has used it."""

import pytest
from databases import PASSWORD
from doctor import Report
from inspection import TICK, inspect_everything
from shared_fixtures import on_backends

MYSQL = ["mysql-8.4", "mysql-9"]
on_sql = on_backends("postgresql", "mysql", *MYSQL, slow=["mysql", *MYSQL])


def data(server, backend):
    """All that quorlock has stored, except what the test lock leaves: its fence, or the counter of all fences."""
    if backend == "etcd":
        return [entry for key in server.keys() if key != "lock:epoch" for entry in server.ctl("get", key)["kvs"]]  # noqa: SIM118
    if backend == "zookeeper":
        # The server itself deletes the node of an unused lock.
        paths = [path for path in server.nodes() if not path.endswith(("}", "}:rw", "/fence"))]
        with server.admin() as nodes:
            return {path: nodes.get(path)[0] for path in paths}
    if backend == "postgresql":
        queries = [f"SELECT * FROM quorlock.{table} WHERE key NOT LIKE '%ping-0%' ORDER BY key" for table in ("places", "names", "kept")]
        queries.append("SELECT nspname FROM pg_namespace WHERE nspname = 'quorlock'")
    else:
        queries = ["SELECT * FROM quorlock WHERE name NOT LIKE '%ping-0%' ORDER BY name", "SHOW TABLES LIKE 'quorlock'"]
    return [word for query in queries for word in server.words(query)]


@pytest.mark.slow
@on_backends()
def test_no_command_changes_a_database_in_use(start, server, backend):
    start("quorlock", *TICK, "--", "true").exits()
    before = data(server, backend)
    inspect_everything(start)
    Report(start)
    start("quorlock", "ping").exits()
    assert before and data(server, backend) == before


@on_sql
def test_an_administrator_leaves_the_schema_to_the_application(start, server, backend, drop_schema):
    as_admin = ["--url", server.url_of("admin")]
    inspect_everything(start, *as_admin)
    status = start("quorlock", "status", "job", *as_admin).exits()
    assert status.out == "job: free\n" and "no client has used this database" in status.err
    fresh = Report(start, *as_admin)
    assert not data(server, backend)
    start("quorlock", "ping").exits()
    assert data(server, backend)
    assert Report(start, *as_admin).checks("ok") == fresh.checks("ok")


@on_backends(slow=["etcd", "mysql", "zookeeper"])
def test_watch_sees_the_first_lock_of_an_unused_database(start, server, backend, client, request):
    if backend in ("postgresql", "mysql"):
        request.getfixturevalue("drop_schema")
    else:
        inspect_everything(start)
    watch = start("quorlock", "watch", "job")
    watch.expect("job: free")
    assert not data(server, backend)
    with client.lock("job"):
        watch.expect(r"job: held.*ends +in \d+s,")


@on_sql
def test_doctor_fails_for_a_user_who_cannot_install_the_schema(start, server, backend, drop_schema, stack):
    server.sql(f"CREATE USER guest {'PASSWORD' if backend == 'postgresql' else 'IDENTIFIED BY'} '{PASSWORD}'")
    stack.callback(server.sql, "DROP USER guest")
    as_guest = ["--url", server.url_of("guest")]
    if backend == "postgresql":
        assert "quorlock ping" in Report(start, *as_guest, can_grant=False).risk("reachable")
    else:
        for grant in ("SELECT, INSERT, UPDATE, DELETE ON shop.*", "SELECT, CREATE ON shop.*", "SELECT ON shop.orders"):
            server.sql(f"REVOKE ALL PRIVILEGES, GRANT OPTION FROM guest; GRANT {grant} TO guest")
            assert "quorlock ping" in Report(start, *as_guest, can_grant=False).risk("reachable")
    assert Report(start).status("test-lock") == "ok"
    start("quorlock", "ping").exits()
    assert "GRANT" in start("quorlock", "status", "job", *as_guest).exits(77).err


@on_backends("postgresql")
def test_a_read_only_role_on_a_primary_is_not_sent_to_the_primary(start, server, stack):
    server.sql(f"CREATE USER reader PASSWORD '{PASSWORD}' IN ROLE app; ALTER USER reader SET default_transaction_read_only = on")
    stack.callback(server.sql, "DROP USER reader")
    as_reader = ["--url", server.url_of("reader")]
    for command in ("status", "ping", "doctor"):
        printed = repr(start("quorlock", command, *as_reader).exits(69))
        assert "this role is read-only" in printed and "primary" not in printed
