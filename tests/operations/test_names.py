"""DNS names and proxies that move to another server while the old one keeps running, and names with an unusable address."""

import contextlib
import sys
import time

import pytest
import quorlock
import redis
from databases import HOST
from deployment import until
from network import NAME
from programs import Program, eventually
from shared_fixtures import LAUNCHERS

# `routes.c` reads the environment on each call, so the process can change its own network.
INTERPRETER = """
import logging, os, sys, time, quorlock
logging.basicConfig()
for number, line in enumerate(sys.stdin):
    exec(line)
    print(f"done {number}.", flush=True)
"""


class Application(Program):
    """A process in which the addresses 127.0.0.11, 127.0.0.12, … lead to these ports. `NAME` has the first one."""

    def __init__(self, library, folder, ports):
        routes = [f"127.0.0.{11 + n}:1={port} {HOST}:{port}={port}" for n, port in enumerate(ports)]
        environment = {"LD_PRELOAD": str(library), "ROUTES": " ".join(routes), "ADDRESSES": "127.0.0.11"}
        super().__init__([sys.executable, "-c", INTERPRETER], folder, environment, terminal=False)
        self.lines = 0

    def run(self, line):
        self.type(f"{line}\n")
        assert self.expect(rf"done {self.lines}\.|Traceback.*Error")[0].startswith("done"), self
        self.lines += 1


@pytest.fixture
def application(routes_library, tmp_path, stack):
    def application(*ports):
        started = Application(routes_library, tmp_path, ports)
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
    moves = ["ADDRESSES='127.0.0.12'"]
    if hasattr(blue, "sql"):
        moves.append(f"ROUTES='127.0.0.11:1={green.port}'")
    moved, staying = [application(blue.port, green.port) for _ in moves], application(blue.port)
    for number, each in enumerate([*moved, staying]):
        each.run(f"client = quorlock.Client({by_name(blue)!r}); lease = client.acquire('job{number}', ttl=600, wait=30)")
    for each, move in zip(moved, moves, strict=True):
        each.run(f"os.environ.update({move})")
    began = time.monotonic()
    for each in moved:
        each.run("while lease.held: time.sleep(0.05)")
    assert time.monotonic() - began < 30
    for number, each in enumerate(moved):
        each.run("lease = client.acquire(lease.name, wait=30)")
        assert green.left(f"lock:{{job{number}}}")
    staying.run("assert lease.release()")
    assert "address" not in staying.err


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


@pytest.mark.parametrize("backend", ["mysql", "mysql-9"])
def test_the_check_does_not_log_in_to_an_account_that_failed_logins_lock(backend, bed, stack):
    """Nor does it make the pool open another connection, when it competes with a call for the only one."""
    server = stack.enter_context(contextlib.closing(LAUNCHERS[backend]()))
    server.sql("SET GLOBAL max_password_errors = 1" if backend == "mysql" else "ALTER USER app FAILED_LOGIN_ATTEMPTS 1 PASSWORD_LOCK_TIME 1")
    proxy = bed.ask("proxy", f"{HOST}:{server.port}").rpartition("/")[2]
    # A timeout would cause a reconnect, and a renewal would be a second concurrent call. Both need a login.
    old = stack.enter_context(quorlock.Client(by_name(server, proxy), server_timeout=30, ttl=600))
    lease = old.acquire("job", wait=30, renew=False)
    # The first calls may have opened a second connection, which is closed when it is idle.
    sessions = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER IN ('app', 'unauthenticated user')"
    eventually(lambda: server.sql(sessions) == "1")
    server.set_password("rotated")
    # Each statement now occupies the connection for longer than the pool waits before it grows.
    bed.ask("proxy-set", 0, "delay=25")

    def checks_after_more_calls():
        for _ in range(40):
            lease.extend()
        return int(server.sql("SHOW GLOBAL STATUS LIKE 'Com_show_create_user'").split()[1])

    # The second check shows that the first is over.
    until(lambda: checks_after_more_calls() >= 2, "the client has checked its address twice")
    new = stack.enter_context(quorlock.Client(server.url_of("app", "rotated")))
    assert new.acquire("other", wait=30).release()
    assert lease.release()
