"""Locks and jobs inside Django's `atomic`. It is a program, because a process can configure Django only once."""

import contextlib
import sys
import threading
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor, wait

import bank
import django
import django.test
import pymysql
import quorlock
from django.conf import settings
from django.db import connection, connections, transaction
from django.http import HttpResponse
from django.urls import path
from quorlock import DeadlockError
from quorlock.sql import claim_fence, fenced_transaction

database_url, archive_url, lock_url = sys.argv[1:]
pymysql.install_as_MySQLdb()
settings.configure(
    DATABASES={"default": bank.django_settings(database_url) | {"ATOMIC_REQUESTS": True}, "archive": bank.django_settings(archive_url)},
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    SECRET_KEY="test",
)
django.setup()
locks, other = quorlock.Client(lock_url), quorlock.Client(lock_url)
archive = connections["archive"]
bank.run(archive, "CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER)")
bank.run(archive, "INSERT INTO account VALUES (1, 0)")
bank.run(connection, "CREATE TABLE ledger (entry INTEGER)")
urlpatterns = [path("", lambda request: request.META["view"]())]
TICK = 1_700_000_000


class Undo(Exception):
    pass


@contextlib.contextmanager
def rolled_back(using=None):
    with contextlib.suppress(Undo), transaction.atomic(using):
        yield
        raise Undo


def deposit(_=None):
    bank.deposit(connection)
    return "booked"


def request(work):
    """Sends a request on a thread and a connection of its own. The future's result is the class of its error, or None."""
    errors = []

    def view():
        try:
            work()
        except Exception as error:
            errors.append(type(error))
            raise
        return HttpResponse()

    def send():
        try:
            status = django.test.Client(raise_request_exception=False).get("/", view=view).status_code
        finally:
            connections.close_all()
        assert status == (500 if errors else 200)
        return errors[0] if errors else None

    return ThreadPoolExecutor(1).submit(send)


def is_free(lock):
    """Tries on another thread, which keeps nothing."""

    def attempt():
        lease = lock.try_acquire()
        return lease is not None and lease.release()

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(attempt).result()


def eventually(condition):
    while not condition():
        time.sleep(0.01)


class Checks:
    def setUp(self):
        self.name = uuid.uuid4().hex
        self.before = bank.balance(connection)

    def free(self, suffix=""):
        return is_free(other.lock(self.name + suffix))

    def deposited(self):
        return bank.balance(connection) - self.before

    def job(self, client=locks, **options):
        return client.run_once(self.name, **{"keep": 600} | options)

    def tick(self, seconds=0):
        return locks.scheduled(self.name).at(TICK + seconds)


class Locks(Checks, unittest.TestCase):
    def styles(self):
        """Yields each way to hold a lock around a function, and the lock that it must exclude."""
        name = self.name

        def block(lock):
            def run(work):
                with lock:
                    work()

            return run

        def by_hand(acquire):
            def run(work):
                lease = acquire()
                work()
                assert lease.release() and not lease.held and not lease.release()

            return run

        yield "with", block(locks.lock(name)), other.lock(name)
        yield "reentrant", block(locks.lock(name, reentrant=True)), other.lock(name)
        yield "decorator", lambda work: locks.locked(name)(work)(), other.lock(name)
        yield "acquire", by_hand(lambda: locks.acquire(name)), other.lock(name)
        yield "try_acquire", by_hand(lambda: locks.try_acquire(name)), other.lock(name)
        yield "multi-lock", block(locks.lock_all([name + "first", name])), other.lock(name)
        yield "writer", block(locks.rw_lock(name).write()), other.rw_lock(name).read()
        yield "reader", block(locks.rw_lock(name).read()), other.rw_lock(name).write()
        yield "all permits", block(locks.semaphore(name, 2, n=2)), other.semaphore(name, 2)

    def test_a_lock_that_has_written_is_kept_until_the_commit_or_rollback(self):
        for style, hold, rival in self.styles():
            for ending in (transaction.atomic, rolled_back):
                with self.subTest(style=style, ending=ending.__name__):
                    with ending():
                        for _ in range(3):
                            hold(deposit)
                            assert not is_free(rival)
                    assert is_free(rival)

    def test_a_lock_that_has_only_read_is_released(self):
        for style, hold, rival in self.styles():
            with self.subTest(style=style), transaction.atomic():
                deposit()
                hold(lambda: bank.balance(connection))
                assert is_free(rival)

    def test_a_lock_around_a_transaction_is_released(self):
        with locks.lock(self.name), transaction.atomic():
            deposit()
        assert self.free()

    def test_some_permits_of_a_semaphore_are_released(self):
        with transaction.atomic():
            with locks.semaphore(self.name, 2):
                deposit()
            assert other.semaphore(self.name, 2).available() == 2

    def test_two_requests_lose_no_update(self):
        has_left = threading.Event()

        def first():
            locks.locked(self.name)(deposit)()
            has_left.set()
            eventually(lambda: other.inspect(self.name).waiters)

        def second():
            has_left.wait()
            locks.locked(self.name)(deposit)()

        assert [each.result() for each in [request(first), request(second)]] == [None, None]
        assert self.deposited() == 2

    def test_a_block_that_fails_after_a_write_keeps_its_lock(self):
        with transaction.atomic():
            with contextlib.suppress(Undo), locks.lock(self.name):
                deposit()
                raise Undo
            assert not self.free()

    def test_a_rollback_releases_while_its_exception_is_alive(self):
        try:
            with transaction.atomic(), locks.lock(self.name):
                deposit()
                raise Undo
        except Undo:
            assert self.free()

    def test_a_closed_connection_releases(self):
        with transaction.atomic():
            locks.locked(self.name)(deposit)()
            connection.close()
            assert self.free()
        assert self.deposited() == 0

    def test_the_lock_is_free_in_commit_callbacks_even_in_older_ones(self):
        seen = []
        with transaction.atomic():
            transaction.on_commit(lambda: seen.append(self.free()))
            locks.locked(self.name)(deposit)()
        assert seen == [True]

    def test_a_savepoint_frees_only_the_locks_whose_writes_it_undoes(self):
        with transaction.atomic():
            with transaction.atomic():
                locks.locked(self.name + "older")(deposit)()
            with rolled_back():
                locks.locked(self.name + "older")(deposit)()
                locks.locked(self.name + "newer")(deposit)()
                assert not self.free("newer")
            with locks.lock(self.name + "undone inside"), rolled_back():
                deposit()
            savepoint = transaction.savepoint_create()
            locks.locked(self.name + "by hand")(deposit)()
            transaction.savepoint_rollback(savepoint)
            assert [self.free(each) for each in ("older", "newer", "undone inside", "by hand")] == [False, True, True, True]
        assert self.free("older")

    def test_a_lock_is_kept_until_the_last_database_that_it_has_written_commits(self):
        with transaction.atomic("archive"):
            with transaction.atomic():
                locks.locked(self.name + "default")(deposit)()
                with locks.lock(self.name + "both"):
                    deposit()
                    bank.deposit(archive)
                locks.locked(self.name + "later")(deposit)()
                locks.locked(self.name + "later")(bank.deposit)(archive)
            assert [self.free(each) for each in ("default", "both", "later")] == [True, False, False]
        assert self.free("both") and self.free("later")

    def test_a_write_outside_the_transactions_database_keeps_nothing(self):
        with transaction.atomic():
            locks.locked(self.name)(bank.deposit)(archive)
            assert self.free()

    def test_overlapping_multi_locks_share_what_is_kept_and_raise_its_token(self):
        fences = []
        with transaction.atomic():
            for pair in ("ab", "bc", "ca", "a", "cd"):
                with locks.lock_all(names := [self.name + each for each in pair]) as lease:
                    deposit()
                    assert lease.names == names and [other.inspect(each).fence for each in names] == [lease.fence] * len(names)
                    fences.append(lease.fence)
            with locks.lock_all([self.name + "a", self.name + "read"]):
                pass
            with rolled_back(), locks.lock_all([self.name + "a", self.name + "undone"]):
                deposit()
            assert [self.free(each) for each in [*"abcd", "read", "undone"]] == [False] * 4 + [True] * 2
        assert fences == sorted(fences) and all(map(self.free, "abcd"))

    def test_a_borrowed_lock_outlives_the_transaction_that_kept_it(self):
        with transaction.atomic():
            locks.locked(self.name)(deposit)()
            lease = locks.acquire(self.name)
        assert lease.held and not self.free()
        lease.release()
        assert self.free()

    def test_a_kept_lock_is_not_reentrant(self):
        with transaction.atomic():
            locks.locked(self.name)(deposit)()
            with locks.lock(self.name) as lease:
                assert locks.try_acquire(self.name) is None
                self.assertRaises(DeadlockError, locks.acquire, self.name, wait=600)
                with locks.lock(self.name, within=lease) as inner:
                    assert inner.fence == lease.fence

    def test_a_kept_write_lock_admits_its_readers_but_a_read_lock_is_not_upgraded(self):
        written, read = locks.rw_lock(self.name + "written"), locks.rw_lock(self.name + "read")
        with transaction.atomic():
            with written.write(), read.read():
                deposit()
            with written.read(), written.read():
                pass
            with self.assertRaisesRegex(DeadlockError, "cannot be upgraded") as raised:
                read.write().acquire()
            assert "Django transaction" in raised.exception.__notes__[0]

    def test_a_downgrade_admits_readers_only_after_the_commit(self):
        reader = other.rw_lock(self.name).read()
        with transaction.atomic():
            with locks.rw_lock(self.name).write() as lease, lease.downgrade():
                assert is_free(reader)
            with locks.rw_lock(self.name).write() as lease:
                deposit()
                with lease.downgrade() as downgraded:
                    assert downgraded.held and not lease.held
            assert not is_free(reader)
        assert is_free(other.rw_lock(self.name).write())

    def test_a_lock_that_has_expired_meanwhile_is_acquired_again(self):
        with transaction.atomic():
            with locks.lock(self.name, ttl=2, renew=False) as first:
                deposit()
            eventually(lambda: not other.inspect(self.name).held)
            with locks.lock(self.name) as second:
                assert second.fence > first.fence

    def test_a_fenced_block_is_released_unless_its_claim_was_undone(self):
        with transaction.atomic():
            with locks.lock(self.name + "outer"), locks.lock(self.name + "block") as lease, fenced_transaction(connection, lease):
                deposit()
            with locks.lock(self.name + "claim") as lease:
                claim_fence(connection, lease)
                deposit()
            with locks.lock(self.name + "undone") as lease:
                with rolled_back():
                    claim_fence(connection, lease)
                deposit()
            assert [self.free(each) for each in ("outer", "block", "claim", "undone")] == [False, True, True, False]

    def test_a_transaction_that_is_managed_by_hand_keeps_nothing(self):
        transaction.set_autocommit(False)
        try:
            with transaction.atomic():
                locks.locked(self.name)(deposit)()
            transaction.commit()
            assert self.free()
        finally:
            transaction.set_autocommit(True)

    def test_the_programs_execute_wrappers_and_query_counts_are_unchanged(self):
        seen = []
        with transaction.atomic():
            with connection.execute_wrapper(lambda execute, sql, *rest: seen.append(sql) or execute(sql, *rest)):
                locks.locked(self.name)(deposit)()
            locks.locked(self.name + "next")(deposit)()
            assert len(seen) == 2 and not self.free("next")


class Waits(Checks, unittest.TestCase):
    def test_a_wait_without_a_timeout_ends_after_one_ttl_once_the_transaction_has_written(self):
        calls = [
            lambda: locks.acquire(self.name, ttl=1),
            lambda: locks.locked(self.name, ttl=1, busy="skip")(deposit)(),
            lambda: locks.lock_all([self.name + "free", self.name], ttl=1).acquire(),
            lambda: self.job(ttl=1, busy="skip").run(deposit),
            lambda: locks.scheduled(self.name, ttl=1, overlap="wait").at(TICK).run(deposit),
        ]
        with other.lock(self.name), transaction.atomic():
            with contextlib.closing(connection.cursor()) as cursor:
                cursor.execute("SELECT * FROM account" + " FOR UPDATE" if connection.features.has_select_for_update else "DELETE FROM ledger")
            for call in calls:
                self.assertRaisesRegex(DeadlockError, "timed out.*transaction has written", call)

    def error_behind_a_holder(self, seconds, first, **options):
        def work():
            first(connection)
            locks.locked(self.name, ttl=2, **options)(deposit)()

        with other.lock(self.name):
            error = request(work)
            eventually(lambda: other.inspect(self.name).waiters or error.done())
            wait([error], timeout=seconds)
        return error.result()

    def test_the_limit_holds_for_a_new_connections_first_lock(self):
        assert self.error_behind_a_holder(None, bank.deposit) is DeadlockError

    def test_a_transaction_that_has_only_read_waits_for_longer(self):
        assert self.error_behind_a_holder(3, bank.balance) is None

    def test_a_timeout_overrides_the_limit(self):
        assert self.error_behind_a_holder(3, bank.deposit, wait=600) is None

    def test_of_two_requests_that_lock_in_opposite_orders_one_fails(self):
        both_hold = threading.Barrier(2)

        def work(first, second):
            # SQLite has one writer, so there the other request waits for the database, under its first lock.
            with locks.lock(self.name + first):
                both_hold.wait()
                bank.run(connection, "INSERT INTO ledger VALUES (1)")
            if connection.vendor != "sqlite":
                both_hold.wait()
            locks.acquire(self.name + second, ttl=2).release()

        assert DeadlockError in [each.result() for each in [request(lambda: work("a", "b")), request(lambda: work("b", "a"))]]
        assert self.free("a") and self.free("b")


class Jobs(Checks, unittest.TestCase):
    def test_a_job_is_done_at_the_commit(self):
        with transaction.atomic():
            assert [self.job().attempt(deposit).how for _ in range(2)] == ["ran", "kept"]
            assert self.job().result().value == "booked"
            assert self.job(other).result() is None and not self.free()
        assert self.job(other).result().value == "booked" and self.free() and self.deposited() == 1

    def test_a_rollback_is_a_failed_attempt(self):
        with rolled_back():
            self.job(max_attempts=2).run(deposit)
        with transaction.atomic():
            with rolled_back():
                self.job(max_attempts=2).run(deposit)
            assert self.job().result() is None and self.free()
        self.assertRaises(quorlock.ServerRefusedError, self.job(max_attempts=2).run, deposit)
        assert self.job().attempt(deposit).how == "ran" and self.deposited() == 1

    def test_a_job_that_has_not_written_is_done_immediately(self):
        with rolled_back():
            self.job().run(lambda lease: "sent")
        assert self.job().result().value == "sent"

    def test_a_fenced_job_is_not_done_after_a_rollback(self):
        with rolled_back():
            self.job().run(lambda lease: claim_fence(connection, lease) or deposit())
        assert self.job().result() is None

    def test_an_older_commit_callback_that_fails_does_not_repeat_the_job(self):
        with self.assertRaises(ZeroDivisionError), transaction.atomic():
            transaction.on_commit(lambda: 1 / 0)
            self.job()(lambda: deposit())()
        assert self.job().result().value == "booked"

    def test_a_job_needs_the_commits_of_all_its_databases(self):
        with rolled_back("archive"), transaction.atomic():
            self.job().run(lambda lease: bank.deposit(archive) or deposit())
        assert self.job().result() is None and self.free()

    def test_a_failed_job_keeps_its_lock_and_can_be_repeated(self):
        for job in (self.job(), self.tick()):
            with self.subTest(job=job), transaction.atomic():
                self.assertRaises(ZeroDivisionError, job.run, lambda _: deposit() and 1 / 0)
                assert not self.free()
                assert job.run(deposit) == "booked"

    def test_a_job_does_not_wait_for_a_kept_lock_of_its_name(self):
        with transaction.atomic():
            locks.locked(self.name)(deposit)()
            with self.assertRaises(DeadlockError) as raised:
                self.job(wait=600).run(deposit)
            assert "on_commit" in raised.exception.__notes__[0]

    def test_a_job_without_keep_runs_at_every_call(self):
        with transaction.atomic():
            assert [self.job(keep=0).attempt(deposit).how for _ in range(3)] == ["ran"] * 3
            assert not self.free()
        assert self.deposited() == 3 and self.free()

    def test_forget_includes_an_uncommitted_result(self):
        with transaction.atomic():
            self.job().run(deposit)
            self.job().forget()
            assert self.job().run(lambda lease: deposit() and "again") == "again"
        assert self.job().result().value == "again"

    def test_a_client_that_is_closed_inside_the_transaction_records_its_job(self):
        for drain in (0, 600):
            with self.subTest(drain=drain):
                self.job().forget()
                with transaction.atomic(), quorlock.Client(lock_url) as client:
                    self.job(client).run(deposit)
                    client.close(drain)
                assert self.job().result().value == "booked" and self.free()
                self.assertRaises(quorlock.ClosedError, client.acquire, self.name)

    def test_a_tick_succeeds_at_the_commit(self):
        with rolled_back():
            self.tick().run(deposit)
        record = other.job_record(self.name)
        assert (record.last_success, record.last_attempt.error_type) == (None, "TransactionRolledBack")
        with transaction.atomic():
            assert [self.tick().attempt(deposit).skipped for _ in range(2)] == [None, "done"]
            assert other.job_record(self.name).last_success is None and not self.free()
            for another_run in (self.tick(60), self.tick().again()):
                self.assertRaisesRegex(DeadlockError, "its own transaction", another_run.run, deposit)
        assert other.job_record(self.name).last_success.attempt == 2 and self.deposited() == 1 and self.free()


class InDjangosTestCase(Checks, django.test.TestCase):
    def test_its_own_transaction_keeps_nothing(self):
        locks.locked(self.name)(deposit)()
        assert self.free()
        self.job().run(deposit)
        assert self.job(other).result().value == "booked"

    def test_the_programs_transaction_behaves_as_in_production(self):
        with self.captureOnCommitCallbacks() as callbacks:
            with rolled_back():
                self.job().run(deposit)
            assert self.job().result() is None and self.free()
            with transaction.atomic():
                with transaction.atomic():
                    self.job().run(deposit)
                assert not self.free()
            assert self.job(other).result().value == "booked" and self.free()
        assert callbacks == []


unittest.main(argv=sys.argv[:1])
