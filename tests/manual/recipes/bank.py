"""The PostgreSQL database of a recipe that writes to one. It can make an UPDATE as slow as a test needs."""

import contextlib
from collections.abc import Iterator

import psycopg
import stores
from quorlock.sql import create_fence_table

# The trigger runs before the UPDATE locks its row. One statement at a time waits for advisory lock 1, and the others overtake it.
SCHEMA = """
CREATE TABLE account (id bigint PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO account VALUES (1, 0);
CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF pg_try_advisory_xact_lock(2) THEN PERFORM pg_advisory_xact_lock(1); END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER stall BEFORE UPDATE ON account EXECUTE FUNCTION stall();
"""


def deposit(amount: int) -> str:
    """Returns the path of a request that adds `amount` to the account."""
    return f"/accounts/1/deposit/{amount}"


class Bank:
    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.url = stack.enter_context(contextlib.closing(stores.PostgreSQL())).url
        self.db = stack.enter_context(psycopg.connect(self.url, autocommit=True))
        self.db.execute(SCHEMA)
        create_fence_table(self.db)

    def balance(self) -> int:
        return self.db.execute("SELECT balance FROM account").fetchone()[0]

    def blocked_statements(self) -> int:
        return self.db.execute("SELECT count(*) FROM pg_locks WHERE NOT granted").fetchone()[0]

    def is_idle(self) -> bool:
        running = "SELECT FROM pg_stat_activity WHERE usename = current_user AND state = 'active' AND pid <> pg_backend_pid()"
        return self.db.execute(running).rowcount == 0

    @contextlib.contextmanager
    def slow_update(self) -> Iterator[None]:
        """Makes the next UPDATE last until the block ends."""
        with psycopg.connect(self.url) as blocker:
            blocker.execute("SELECT pg_advisory_xact_lock(1)")
            yield
