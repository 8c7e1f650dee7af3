"""The scheduled jobs on the Celery, APScheduler and Django pages work as printed, with two schedulers."""

import re
import time

import celery
import pytest
from programs import eventually

from .pages import commands, page_of, write_page
from .web import start_django_project

pytestmark = pytest.mark.slow

EVERY_SECOND = ('cron="*/5 * * * *"', 'cron="* * * * * *"')
IMPORT_WORK = ("import quorlock\n", "import quorlock\nfrom work import wait_for_go\n")
WORK = """
import pathlib, time

def wait_for_go():
    pathlib.Path("running").touch()
    while not pathlib.Path("go").exists():
        time.sleep(0.02)
"""


@pytest.fixture
def page(tmp_path):
    """Writes the files of the page that prints a file, with these changes, and returns its commands."""
    (tmp_path / "work.py").write_text(WORK)
    return lambda name, *changes: commands(write_page(page_of(name), tmp_path, 0, changes))


def apscheduler(page, start, *changes):
    (command,) = page("schedule.py", ('minute="*/5"', 'second="*"'), EVERY_SECOND, *changes)
    machines = [start(*command) for _ in range(2)]
    for machine in machines:
        machine.expect("started")
    return machines


def test_apscheduler_accepts_the_page_unchanged(page, start):
    (command,) = page("schedule.py", ("scheduler.start()", "print(scheduler.get_jobs()[0].func_ref); report()"))
    start(*command).exits().expect(r"__main__:report\nreport for \S+ \d\d:\d[05]:00\+00:00, attempt 1")


def test_apscheduler_runs_each_tick_on_one_instance(page, start):
    def ticks():
        return [tick for machine in machines for tick in re.findall("report for (.+), attempt", machine.out)]

    machines = apscheduler(page, start)
    before = len(ticks())
    seen = eventually(lambda: len(now := ticks()) > before + 3 and now)
    assert len(seen) == len(set(seen))


def test_an_apscheduler_standby_takes_over_from_a_killed_process(page, start, client):
    # The tick is the same for the whole test, although the schedulers fire every second.
    changes = [('cron="* * * * * *"', 'cron="@yearly", ttl=4'), ('{run.attempt}")', '{run.attempt}"); wait_for_go()'), IMPORT_WORK]
    machines = apscheduler(page, start, *changes)
    runner = eventually(lambda: next((machine for machine in machines if "attempt 1" in machine.out), None))
    (standby,) = (machine for machine in machines if machine is not runner)
    eventually(lambda: client.inspect("report").waiters)
    standby.expect("maximum number of running instances reached")
    runner.kill()
    standby.expect("attempt 2")


def test_asyncio_scheduler_awaits_an_async_job(page, start, client):
    blocking_start = "try:\n    scheduler.start()\nfinally:\n    locks.close(drain=20)"
    run_loop = "import asyncio\nasync def main():\n    scheduler.start()\n    await asyncio.Event().wait()\nasyncio.run(main())"
    changes = [("schedulers.blocking", "schedulers.asyncio"), ("BlockingScheduler", "AsyncIOScheduler"), ("quorlock.Client", "quorlock.AsyncClient")]
    apscheduler(page, start, *changes, ("def report", "async def report"), (blocking_start, run_loop))
    eventually(lambda: client.job_record("report").last_success)


def start_beats(start, beat, broker):
    return [start(*beat, f"--schedule=beat-{number}", BROKER_URL=broker) for number in range(2)]


def start_worker(start, work, broker):
    return start(*work, "--concurrency=2", "--without-mingle", "--without-gossip", "-l", "info", BROKER_URL=broker)


def test_celery_runs_a_tick_once_although_two_beats_send_it(page, start, client, bed):
    broker = bed.server()
    # A last run in the past makes each beat send the task when it starts.
    due = ('crontab(minute="*/5")', 'crontab(minute="*/5"), "last_run_at": app.now().replace(year=2020, day=1)')
    work, beat = page("tasks.py", due, ('cron="*/5 * * * *"', 'cron="@yearly"'))
    start_beats(start, beat, broker)
    worker = start_worker(start, work, broker)
    worker.expect(r"(tasks\.sync\S+ succeeded.*){2}")
    assert repr(worker).count("synced") == 1
    assert client.job_record("sync").last_success.attempt == 1


def test_a_queued_and_retried_celery_task_keeps_the_tick_at_which_it_was_sent(page, start, client, bed):
    broker = bed.server()
    retry = ("bind=True,", "bind=True, autoretry_for=[KeyError], default_retry_delay=1,")
    fail_once = ('print("synced")', 'print("tick", run.tick.timestamp(), "attempt", run.attempt)\n    if run.attempt == 1: raise KeyError')
    work, _ = page("tasks.py", EVERY_SECOND, retry, fail_once)
    start("python", "-c", "import tasks; tasks.sync.delay()", BROKER_URL=broker).exits()
    sent_by = time.time()
    eventually(lambda: time.time() > sent_by + 2)  # Two more ticks pass while the task is in the queue.
    worker = start_worker(start, work, broker)
    success = eventually(lambda: client.job_record("sync").last_success, worker.__repr__)
    assert success.attempt == 2 and success.tick.timestamp() < sent_by + 0.2


def test_celery_runs_each_tick_once(page, start, bed):
    broker = bed.server()
    work, beat = page("tasks.py", ('crontab(minute="*/5")', "1"), EVERY_SECOND, ('print("synced")', 'print(f"synced {run.tick}.")'))
    worker = start_worker(start, work, broker)
    for scheduler in start_beats(start, beat, broker):
        scheduler.expect("Sending due task")

    def ticks():
        return re.findall(r"synced (.+)\.", repr(worker))

    before = len(ticks())
    seen = eventually(lambda: len(now := ticks()) > before + 3 and now, worker.__repr__)
    assert len(seen) == len(set(seen))


def test_a_celery_task_can_be_decorated_with_the_job(page, start, client, bed):
    broker = bed.server()
    task = "@app.task\n@sync_job\ndef plain():\n    return 41 + quorlock.current_run().attempt\n\n\ndef sync_accounts"
    work, _ = page("tasks.py", ("def sync_accounts", task), ('cron="*/5 * * * *"', 'cron="@yearly"'))
    start_worker(start, work, broker)
    with celery.Celery(broker=broker, backend=broker) as app:
        assert [app.send_task("tasks.plain").get(60) for _ in range(2)] == [42, None]


def django_command(page, start, folder, *changes):
    start_django_project(start, folder)
    with open(folder / "shop/settings.py", "a") as settings:
        settings.write("TIME_ZONE = 'Asia/Tokyo'\n")
    return page("shop/locks.py", *changes)[1]


def test_a_django_standby_takes_over_from_a_failed_command(page, start, client, tmp_path):
    work = ('self.stdout.write("invoices sent")', "wait_for_go(); quorlock.current_run().attempt == 1 and sys.exit(3)")
    send = django_command(page, start, tmp_path, ('"0 3 * * *"', '"@yearly"'), work, IMPORT_WORK)
    machines = [start(*send) for _ in range(2)]
    eventually(lambda: (tmp_path / "running").exists() and client.inspect("send_invoices").waiters, machines.__repr__)
    (tmp_path / "go").touch()
    assert sorted(machine.exits(None).process.returncode for machine in machines) == [0, 3]
    start(*send).exits()
    record = client.job_record("send_invoices")
    assert record.last_success == record.last_attempt and record.last_success.attempt == 2


def test_a_django_command_uses_its_tz_and_not_the_time_zone_setting(page, start, client, tmp_path):
    start(*django_command(page, start, tmp_path)).exits().expect("invoices sent")
    assert client.job_record("send_invoices").last_success.tick.hour == 3


def test_a_django_command_without_tz_is_refused(page, start, tmp_path):
    assert "needs the time zone" in start(*django_command(page, start, tmp_path, (', tz="UTC"', ""))).exits(1).err
