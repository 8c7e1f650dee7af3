"""What a Django project needs for fenced transactions: a migration operation, and the router that a claim installs."""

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
