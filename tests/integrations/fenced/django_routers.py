"""Checks where Django sends reads in a fenced transaction. It is a program, because a process can configure Django only once."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase

import django
import quorlock
from django.conf import settings
from django.db import connection, models, router, transaction
from django.test import override_settings
from quorlock.sql import claim_fence, create_fence_table, fenced_transaction


class ReadRouter:
    def db_for_read(self, model, **hints):
        return "replica" if model is Account else "archive"


class Router(ReadRouter):
    def db_for_write(self, model, **hints):
        return "default" if model is Account else "archive"


databases = {alias: {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"} for alias in ("default", "replica", "archive")}
settings.configure(DATABASES=databases, DATABASE_ROUTERS=["quorlock.django.FencedRouter", Router()])
django.setup()


class Account(models.Model):
    class Meta:
        app_label = "bank"


class Report(models.Model):
    class Meta:
        app_label = "bank"


def source():
    return Account.objects.all().db


create_fence_table(connection)
with quorlock.Client("memory://routers") as locks, locks.lock("account") as lease:
    with TestCase().assertNoLogs("quorlock"):
        with fenced_transaction(connection, lease), ThreadPoolExecutor(1) as thread:
            assert (source(), router.db_for_read(Report), thread.submit(source).result()) == ("default", "archive", "replica")
        assert source() == "replica"

        with transaction.atomic():
            assert source() == "replica"
            with contextlib.suppress(KeyError), fenced_transaction(connection, lease):
                raise KeyError
            assert source() == "replica"
            with fenced_transaction(connection, lease):
                pass
            assert source() == "default"  # The claim lasts until the commit.
        with transaction.atomic():
            assert source() == "replica"
            claim_fence(connection, lease)
            assert source() == "default"

        transaction.set_autocommit(False)
        claim_fence(connection, lease)
        assert source() == "default"
        transaction.commit()
        transaction.set_autocommit(True)
        assert source() == "replica"

        with override_settings(DATABASE_ROUTERS=[]), fenced_transaction(connection, lease):
            pass

    with override_settings(DATABASE_ROUTERS=[Router()]):
        for _ in range(2):
            with fenced_transaction(connection, lease):
                assert (source(), router.db_for_read(Report), len(router.routers)) == ("default", "archive", 2)
            assert source() == "replica"

    with override_settings(DATABASE_ROUTERS=[ReadRouter()]):
        with fenced_transaction(connection, lease), TestCase().assertRaisesRegex(quorlock.InvalidArgumentError, "add db_for_write"):
            source()
        assert source() == "replica"
