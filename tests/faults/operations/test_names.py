"""DNS names and proxies that move to another server while the old one keeps running, and names with an unusable address."""

import contextlib
import re
import time

import pytest
import quorlock
import redis
from application import Application
from databases import HOST
from deployment import until
from network import NAME
from programs import eventually
from shared_fixtures import LAUNCHERS
from sql_deployments import COMPLAINT

PROXY_LIMIT = 360
"""The seconds in which the manual says that a SQL client follows a proxy."""


@pytest.fixture
def application(routes_library, tmp_path_factory, stack):
    """Starts a process in which the addresses 127.0.0.11, 127.0.0.12, … lead to these ports. `NAME` has the first one."""

    def application(*ports):
        routes = [f"127.0.0.{11 + n}:1={port} {HOST}:{port}={port}" for n, port in enumerate(ports)]
        started = Application(routes_library, tmp_path_factory.mktemp("application"), {"ROUTES": " ".join(routes), "ADDRESSES": "127.0.0.11"})
        stack.callback(started.kill)
        return started

    return application


@pytest.fixture
def blue_and_green(backend, stack):
    return [stack.enter_context(contextlib.closing(LAUNCHERS[backend]())) for _ in range(2)]


def by_name(server, hosts=f"{NAME}:1"):
    return server.url.replace(f"{HOST}:{server.port}", hosts)


@pytest.mark.parametrize("backend", LAUNCHERS)
def test_a_holder_follows_a_moved_name_and_learns_of_its_loss(backend, blue_and_green, application):
    blue, green = blue_and_green
    if backend == "mysql":
        blue.sql("SET GLOBAL max_password_errors = 5")
    moved, staying = application(blue.port, green.port), application(blue.port)
    for name, each in {"job": moved, "other": staying}.items():
        each.run(f"client = quorlock.Client({by_name(blue)!r}); lease = client.acquire({name!r}, ttl=600, wait=30)")
    moved.run("os.environ['ADDRESSES'] = '127.0.0.12'")
    began = time.monotonic()
    moved.run("while lease.held: time.sleep(0.05)")
    assert time.monotonic() - began < 30
    moved.run("lease = client.acquire('job', wait=30)")
    assert green.left("lock:{job}")
    staying.run("assert lease.release()")
    assert "address" not in staying.err


@pytest.mark.timeout(2 * PROXY_LIMIT)
def test_the_rare_login_check_follows_a_moved_proxy_and_harms_no_account(application, bed, stack, pool):
    """The first check comes after five minutes, so all servers share that time."""
    assertions = [start_behind_moving_proxy(backend, application, stack) for backend in ("postgresql", "mysql", "mysql-9")]
    assertions += [start_with_lockable_account(backend, bed, stack, number) for number, backend in enumerate(("mysql", "mysql-9"))]
    for finished in [pool.submit(assertion) for assertion in assertions]:
        finished.result()


def start_behind_moving_proxy(backend, application, stack):
    blue, green = (stack.enter_context(contextlib.closing(LAUNCHERS[backend]())) for _ in range(2))
    if backend == "mysql":
        blue.sql("SET GLOBAL max_password_errors = 5")
    moved, staying = application(blue.port, green.port), application(blue.port)
    for name, each in {"job": moved, "other": staying}.items():
        each.run(f"client = quorlock.Client({by_name(blue)!r}); lease = client.acquire({name!r}, ttl=900, wait=30)")
    moved.run(f"os.environ['ROUTES'] = '127.0.0.11:1={green.port}'")
    began, logged, connections = time.monotonic(), len(blue.log()), staying.value("attempts.value")

    def assert_has_moved():
        until(lambda: not moved.value("lease.held"), f"the client of {backend} has moved", began + PROXY_LIMIT - time.monotonic())
        moved.run("lease = client.acquire('job', wait=30)")
        assert green.left("lock:{job}")
        until(lambda: staying.value("attempts.value") > connections, "the other client has checked too")
        staying.run("assert lease.release()")
        assert (staying.value("attempts.value") - connections, staying.err) == (1, "")
        assert not re.search(COMPLAINT, blue.log()[logged:])

    return assert_has_moved


def start_with_lockable_account(backend, bed, stack, proxy_number):
    """The check must not log in, nor make the pool open another connection when it competes with a call for the only one."""
    server = stack.enter_context(contextlib.closing(LAUNCHERS[backend]()))
    server.sql("SET GLOBAL max_password_errors = 1" if backend == "mysql" else "ALTER USER app FAILED_LOGIN_ATTEMPTS 1 PASSWORD_LOCK_TIME 1")
    proxy = bed.ask("proxy", f"{HOST}:{server.port}").rpartition("/")[2]
    # A timeout would cause a reconnect, and a renewal would be a second concurrent call. Both need a login.
    old = stack.enter_context(quorlock.Client(by_name(server, proxy), server_timeout=30, ttl=900))
    lease = old.acquire("job", wait=30, renew=False)
    # The first calls may have opened a second connection, which is closed when it is idle.
    sessions = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER IN ('app', 'unauthenticated user')"
    eventually(lambda: server.sql(sessions) == "1")
    server.set_password("rotated")
    # Each statement now occupies the connection for longer than the pool waits before it grows.
    bed.ask("proxy-set", proxy_number, "delay=25")

    def checks_after_more_calls():
        for _ in range(40):
            lease.extend()
        return int(server.sql("SHOW GLOBAL STATUS LIKE 'Com_show_create_user'").split()[1])

    def assert_is_not_locked():
        until(checks_after_more_calls, "the client has checked its address", PROXY_LIMIT)
        # A login would follow the check's query within these calls.
        checks_after_more_calls()
        with quorlock.Client(server.url_of("app", "rotated")) as new:
            assert new.acquire("other", wait=30).release()
        assert lease.release()

    return assert_is_not_locked


@pytest.mark.parametrize("backend", ["postgresql"])
def test_an_idle_client_checks_its_name_only_before_its_next_call(blue_and_green, application):
    blue, green = blue_and_green
    moved, staying = (application(blue.port, green.port) for _ in range(2))
    for each in (moved, staying):
        each.run(f"client = quorlock.Client({by_name(blue)!r}); client.acquire('job', wait=30).release()")
    # This is the idle time, and nothing on the wire marks its end.
    time.sleep(95)
    moved.run("os.environ['ADDRESSES'] = '127.0.0.12'")
    with quorlock.Client(green.url) as client, client.lock("job", wait=30):
        moved.run("assert client.try_acquire('job') is None")
    staying.run("assert client.try_acquire('job').release()")


@pytest.mark.parametrize("backend", ["postgresql"])
def test_a_lookup_that_hangs_does_not_delay_the_other_hosts(server, application):
    url = by_name(server, f"silent.test:1,{NAME}:1")
    # The lookup times out after 7 s.
    application(server.port).run(f"assert not quorlock.Client({url!r}).ping(6)[0].error")


@pytest.mark.parametrize("backend", ["postgresql"])
def test_the_first_attempt_waits_for_a_slow_lookup(server, application):
    application(server.port).run(f"os.environ['SLOW_DNS'] = '1'; assert quorlock.Client({by_name(server)!r}).try_acquire('job')")


def test_a_sentinel_that_knows_no_primary_does_not_hide_the_others_of_its_name(bed, application):
    hosts, name = bed.ask("sentinels", 3).removeprefix("redis+sentinel://").split("/")
    ports = [address.rpartition(":")[2] for address in [*hosts.split(","), bed.ask("url", 0)]]
    with redis.Redis(HOST, ports[0]) as replaced:
        replaced.execute_command("SENTINEL", "REMOVE", name)
    each = application(*ports)
    each.run("os.environ['ADDRESSES'] = '127.0.0.11 127.0.0.12 127.0.0.13'")
    each.run(f"assert quorlock.Client('redis+sentinel://{NAME}:1/{name}').acquire('job', wait=30).release()")
