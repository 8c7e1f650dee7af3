"""The programs in docs/frameworks work as printed, started by the commands on their page."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor

import celery
import pytest
from databases import free_port
from programs import eventually
from shared_fixtures import on_backends

from .pages import commands, page_of, write_page
from .web import fetch, start_django_project

pytestmark = pytest.mark.slow

PAGES = {
    "bullmq": page_of("worker.mjs", "from 'bullmq'"),
    "django": page_of("shop/locks.py"),
    "express": page_of("server.mjs"),
    "fastapi": page_of("api.py"),
    "nestjs": page_of("main.mts"),
    "test-runners": page_of("orders.test.js"),
}


@pytest.fixture
def port():
    return free_port()


@pytest.fixture
def page(tmp_path, port, monkeypatch):
    """Writes the files of a page with these changes, and returns its commands."""
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))  # for gunicorn's control socket

    def page(name, *changes):
        return commands(write_page(PAGES[name], tmp_path, port, changes))

    return page


def assert_serves_one_at_a_time(server, port, client):
    def pay(number):
        return fetch(port, f"/orders/{number}/pay", b"")

    eventually(lambda: socket.create_connection(("127.0.0.1", port)), server.__repr__).close()
    with ThreadPoolExecutor(8) as pool:
        with client.lock("orders/42") as lease:
            assert "fence" in pay(7), server
            assert pay(42) == 503
            answers = pool.map(pay, [42] * 8)
            eventually(lambda: client.inspect("orders/42").waiters >= 2)
        fences = {json.loads(answer)["fence"] for answer in answers}
    assert len(fences) == 8 and min(fences) > lease.fence


CLOSE_AT_START = {
    "django": ("class TryLater", "locks.close()\nclass TryLater"),
    "fastapi": ("    yield\n", "    await locks.close()\n    yield\n"),
    "express": ("const app =", "await locks.close()\nconst app ="),
    "nestjs": ("await app.enable", "await app.get(Locks).close()\nawait app.enable"),
}


@pytest.mark.parametrize("name", ["fastapi", "express", "nestjs"])
def test_a_handler_serves_one_request_per_order_at_a_time(name, page, start, port, client):
    *builds, serve = page(name)
    for build in builds:
        start(*build).exits()
    server = start(*serve)
    assert_serves_one_at_a_time(server, port, client)
    assert name == "nestjs" or "quorlock_wait_seconds_bucket" in fetch(port, "/metrics")
    server.process.terminate()
    server.exits(None)


def test_django_views_and_commands_exclude_each_other(page, start, port, client, tmp_path):
    start_django_project(start, tmp_path)
    serve, send, migrate = page("django", ('"0 3 * * *"', '"@yearly"'))
    assert_serves_one_at_a_time(start(*serve), port, client)
    for command, once in [(send, "invoices sent"), (migrate, "Applying sessions")]:
        machines = [start(*command) for _ in range(3)]
        assert sum(once in machine.exits().out for machine in machines) == 1


@pytest.mark.parametrize("name", CLOSE_AT_START)
def test_a_closed_client_is_a_503(name, page, start, port, tmp_path):
    if name == "django":
        start_django_project(start, tmp_path)
    lines = page(name, CLOSE_AT_START[name])
    if name == "nestjs":
        start(*lines.pop(0)).exits()
    server = start(*lines[0])
    eventually(lambda: socket.create_connection(("127.0.0.1", port)), server.__repr__).close()
    assert fetch(port, "/orders/42/pay", b"") == 503, server


@on_backends("redis", "postgresql", "etcd", "mysql", "zookeeper")
def test_celery_runs_a_task_once_and_keeps_one_scheduler_active(start, client, bed, tmp_path):
    broker = bed.server()
    text = write_page(page_of("tasks.py"), tmp_path, 0, [('crontab(minute="*/5")', "0.5")])
    (work, _), (beat,) = commands(text), commands(text.partition("## Running only one beat")[2])
    worker = start(*work, "--concurrency=3", "--without-mingle", BROKER_URL=broker)
    first = start(*beat, BROKER_URL=broker)
    first.expect("Sending due task")
    second = start(*beat, BROKER_URL=broker, QUORLOCK_QUIET="1")  # The command warns of the etcd version.
    with celery.Celery(broker=broker, backend=broker) as app:
        deliveries = [app.send_task("tasks.charge", [42]) for _ in range(6)]
        assert len({deliveries.pop().get(60)["receipt"] for _ in range(6)}) == 1
    worker.expect("synced")
    worker.expect("charged")
    eventually(lambda: client.inspect("beat").waiters)
    assert repr(worker).count("charged") == 1 and repr(second) == ""
    first.process.terminate()
    second.expect("Sending due task")


def test_bullmq_postpones_only_the_jobs_of_a_locked_account(page, start, client, url):
    (command,) = page("bullmq", ("QUORLOCK_URL)", "QUORLOCK_URL, { serverTimeout: 2000 })"))
    add = f"""import {{ Queue }} from 'bullmq'
        const queue = new Queue('accounts', {{ connection: {{ url: '{url}' }} }})
        for (const account of 'aaab') await queue.add('settle', {{ account }})
        await queue.close()"""
    with client.lock("accounts/a"):
        worker = start(*command, BROKER_URL=url)
        start("node", "--input-type=module", "-e", add).exits()
        worker.expect("settled b")
        assert "settled a" not in worker.out
    worker.expect("(settled a.*){3}")
    worker.process.terminate()
    worker.exits()


def test_test_runners_find_no_open_handles_or_threads(page, start, tmp_path):
    by_pytest, by_jest = page("test-runners")
    (tmp_path / "conftest.py").write_text("import threading\ndef pytest_unconfigure(): print('threads:', threading.active_count())")
    assert start(*by_pytest, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1").exits().out.endswith("threads: 1\n")
    (tmp_path / "package.json").write_text("{}")
    (tmp_path / "faked.test.js").write_text("jest.useFakeTimers();\n" + (tmp_path / "orders.test.js").read_text())
    output = repr(start(*by_jest).exits())
    assert "2 passed" in output and "open handle" not in output, output


def test_fake_timers_drive_a_locked_function_once_it_has_begun(start, tmp_path, page):
    _, by_jest = page("test-runners")
    (tmp_path / "package.json").write_text("{}")
    with open(tmp_path / "orders.test.js", "a") as tests:
        tests.write("""
        describe('with fake timers', () => {
          beforeEach(() => void jest.useFakeTimers())
          afterEach(() => void jest.useRealTimers())

          test.each([...Array(40).keys()])('a function sleeps beyond its TTL, round %i', async () => {
            let call
            await new Promise((begun) => {
              call = locks.withLock('orders/42', async (lease) => {
                begun()
                await new Promise((resolve) => setTimeout(resolve, 3_600_000))
                return lease.held
              })
            })
            await expect(locks.acquire('orders/42', { wait: 0 })).rejects.toMatchObject({ code: 'QUORLOCK_BUSY' })
            await jest.advanceTimersByTimeAsync(3_600_000)
            expect(await call).toBe(true)
          }, 60_000)

          test('wait ignores the fake clock', async () => {
            const holder = await locks.acquire('orders/42')
            const waiter = locks.acquire('orders/42', { wait: 600_000 })
            await jest.advanceTimersByTimeAsync(3_600_000)
            await holder.release()
            expect((await waiter).held).toBe(true)
          }, 60_000)
        })""")
    assert "42 passed" in repr(start(*by_jest).exits())


def test_a_lease_works_across_jests_module_resets(start, tmp_path, page):
    _, by_jest = page("test-runners")
    (tmp_path / "package.json").write_text('{"jest": {"resetModules": true}}')
    (tmp_path / "orders.test.js").write_text("""
        const load = () => ({ ...require('quorlock'), ...require('quorlock/sql') })
        const early = load()
        test('any copy accepts the lease of any other', async () => {
          const copies = [early, load()]
          expect(copies[1].Client).not.toBe(early.Client)
          for (const [{ Client }, { claimFence }] of copies.flatMap((one) => copies.map((other) => [one, other]))) {
            const locks = new Client('memory://orders')
            await locks.withLock('a', (lease) => claimFence({ dialect: 'postgresql', query: () => [{ fence: lease.fence }] }, lease))
            await locks.close()
          }
        }, 60_000)""")
    assert "1 passed" in repr(start(*by_jest).exits())
