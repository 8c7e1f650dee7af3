"""What a Django project needs for fenced transactions: a migration operation, and the router that a claim installs.

Without this module too, a lock or job that the blocking `Client` acquires on the thread of an outer `atomic`, and that has written in
it, is kept until that transaction ends. quorlock recognizes writes through an execute wrapper on each connection.

- A rollback to a savepoint that undoes all of its writes counts as a rollback.
- With several databases, the lock is kept until the last one has ended.
- The thread can acquire a kept lock again through the same client. The first acquire's options apply, so `max_hold` and
  `renew=False` must allow for the whole transaction.
- Four calls raise `DeadlockError` immediately: an upgrade of a kept read lock, a job with a kept lock's name, a second tick of an
  uncommitted scheduled job, and that job's `forget`.
- A semaphore is released as usual, unless the lease has all of its permits.
- In `TestCase`, the outermost `atomic` of your own code counts as the transaction.
"""

from typing import Any

from django.db import router  # type: ignore[import-untyped,unused-ignore]
from django.db.migrations.operations.base import Operation  # type: ignore[import-untyped,unused-ignore]

from . import _quorlock
from ._django_routing import FencedRouter

__all__ = ["CreateFenceTable", "FencedRouter"]


class CreateFenceTable(Operation):  # type: ignore[misc,unused-ignore]
    """A migration operation that creates the table `quorlock_fences` unless it exists.

    It runs on every database where your routers allow the app's migrations. Reversing it keeps the table, whose rows reject former holders.
    """

    def state_forwards(self, app_label: str, state: Any) -> None:
        """Change nothing, because the table has no model."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """Create the table."""
        if router.allow_migrate(schema_editor.connection.alias, app_label):
            schema_editor.execute(_quorlock.create_table_statement(schema_editor.connection.vendor), params=None)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """Keep the table."""

    def describe(self) -> str:
        """Return the text that `migrate --plan` and `sqlmigrate` show."""
        return "Create the table quorlock_fences"
