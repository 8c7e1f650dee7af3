"""`get_or_run` in Django's requests. It is a program, because a process can configure Django only once."""

import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import bank
import django
import django.test
import pymysql
import quorlock
from django.conf import settings
from django.db import connection, connections, models, transaction
from django.http import HttpResponse
from django.urls import path
from quorlock.sql import fenced_transaction

database_url, replica_url, lock_url = sys.argv[1:]
pymysql.install_as_MySQLdb()
settings.configure(
    DATABASES={"default": bank.django_settings(database_url) | {"ATOMIC_REQUESTS": True}, "replica": bank.django_settings(replica_url)},
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    SECRET_KEY="test",
)
django.setup()
locks, other = quorlock.Client(lock_url, ttl=600, server_timeout=30), quorlock.Client(lock_url, ttl=600, server_timeout=30)
urlpatterns = [path("", lambda request: request.META["view"]())]
bank.run(connections["replica"], "CREATE TABLE account AS SELECT 1 AS id, 0 AS balance")
# SQLite's readers keep their snapshot, and cannot write in it. The manual tells its users to let transactions take turns.
HAS_CONCURRENT_TRANSACTIONS = connection.vendor != "sqlite"


class Account(models.Model):
    balance = models.IntegerField()

    class Meta:
        app_label, db_table = "bank", "account"


class LaggingReplica:
    def db_for_read(self, model, **hints):
        return "replica"

    def db_for_write(self, model, **hints):
        return "default"


def read():
    return Account.objects.get(id=1).balance or None


def deposit(_=None):
    bank.deposit(connection)
    return bank.balance(connection)


def fenced_deposit(lease):
    with fenced_transaction(connection, lease):
        return deposit()


def request(work):
    """Sends a request on a thread and a connection of its own. The future's result is that of `work`, or the class of its error."""
    results = []

    def view():
        try:
            results.append(work())
        except Exception as error:
            results.append(type(error))
            raise
        return HttpResponse()

    def send():
        django.test.Client(raise_request_exception=False).get("/", view=view)
        connections.close_all()
        return results[0]

    return ThreadPoolExecutor(1).submit(send)


class GetOrRun(unittest.TestCase):
    def setUp(self):
        bank.run(connection, "UPDATE account SET balance = 0")

    def race(self, make, *, commits):
        """Returns the results of requests that arrive after `make` has returned, but before its request has ended."""
        made, missed, proceed = threading.Event(), threading.Semaphore(0), threading.Event()

        def first():
            locks.get_or_run("a", read, make)
            made.set()
            assert proceed.wait(60)
            transaction.set_rollback(not commits)

        def counted_read():
            value = read()
            missed.release()
            return value

        holder = request(first)
        self.assertTrue(made.wait(60))
        self.assertTrue(other.inspect("a").held)
        clients = [locks, locks, other, other] if HAS_CONCURRENT_TRANSACTIONS else []
        later = [request(lambda client=client: client.get_or_run("a", counted_read, make)) for client in clients]
        self.assertTrue(all(missed.acquire(timeout=60) for _ in later))
        while later and not other.inspect("a").waiters:
            time.sleep(0.01)
        proceed.set()
        self.assertIsNone(holder.result())
        return [each.result() for each in later or [request(lambda: locks.get_or_run("a", read, make))]]

    def test_the_others_read_after_the_commit_and_a_rollback_gives_the_next_its_turn(self):
        for make in deposit, fenced_deposit:
            for commits in True, False:
                with self.subTest(make=make, commits=commits):
                    self.setUp()
                    self.assertEqual(set(self.race(make, commits=commits)), {1})
                    self.assertEqual(bank.balance(connection), 1)

    def test_a_transaction_that_keeps_the_lock_enters_it_again(self):
        def twice():
            return [locks.get_or_run("a", lambda: None, deposit) for _ in range(2)]

        self.assertEqual(request(twice).result(), [1, 2])
        self.assertFalse(other.inspect("a").held)

    def test_a_transaction_that_has_written_waits_behind_another_caller_for_one_ttl(self):
        impatient = quorlock.Client(lock_url, ttl=2)

        def write_first():
            deposit()
            return impatient.get_or_run("a", lambda: None, deposit)

        self.assertIs(impatient.get_or_run("a", lambda: None, lambda _: request(write_first).result(), ttl=600), quorlock.DeadlockError)

    def test_the_read_under_the_lock_uses_the_primary(self):
        deposit()
        with django.test.override_settings(DATABASE_ROUTERS=[LaggingReplica()]):
            self.assertEqual(locks.get_or_run("a", read, deposit), 1)
            self.assertIsNone(read())

    def test_a_miss_in_an_older_snapshot_is_refused(self):
        def at_repeatable_read(read):
            def work():
                bank.run(connection, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ".replace("SET", "SET SESSION" if is_mysql else "SET"))
                return locks.get_or_run("a", read, deposit)

            return request(work if HAS_CONCURRENT_TRANSACTIONS else lambda: locks.get_or_run("a", read, deposit)).result()

        is_mysql = connection.vendor == "mysql"
        self.assertEqual(at_repeatable_read(read), quorlock.InvalidArgumentError if HAS_CONCURRENT_TRANSACTIONS else 1)
        self.setUp()
        self.assertEqual(at_repeatable_read(lambda: None), 1)
        self.assertEqual(at_repeatable_read(read), 1)


unittest.main(argv=sys.argv[:1])
