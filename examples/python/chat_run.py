"""Stopping or replacing a chat run from any process. A new message stops the current answer, and the newest message wins.

    python chat_run.py chats.db CHAT MESSAGE [words of the answer, 50 ms each]
    python chat_run.py chats.db CHAT --stop
"""

import contextlib
import os
import sqlite3
import sys
import time
from collections.abc import Iterator

import quorlock
from quorlock.sql import create_fence_table, fenced_transaction

client = quorlock.Client(os.environ.get("REDIS_URLS", "redis://localhost").split(","), ttl=5, wait=30)


def model(length: int) -> Iterator[str]:
    """Stands for a language model that streams its answer."""
    for number in range(1, length + 1):
        time.sleep(0.05)
        yield f"word{number}"


def answer(db: sqlite3.Connection, chat: str, message: str, length: int) -> None:
    with client.lock(f"chats/{chat}") as lease:
        # The message is saved first, so that the next run sees it even after a crash.
        with fenced_transaction(db, lease):
            turn = db.execute("INSERT INTO turns (chat, message) VALUES (?, ?)", (chat, message)).lastrowid
        words: list[str] = []
        stream = model(length)
        while lease.held and not lease.wait_wanted(0) and (word := next(stream, None)):
            words.append(word)
            print(word, flush=True)
        # The lease is still held, so no other run can come between this one and its partial answer.
        with fenced_transaction(db, lease):
            db.execute("UPDATE turns SET answer = ? WHERE id = ?", (" ".join(words), turn))


def stop(chat: str) -> None:
    """Return once the current run has stopped and saved its answer."""
    client.acquire(f"chats/{chat}").release()


def main(database: str, chat: str, message: str, length: str = "100") -> None:
    if message == "--stop":
        stop(chat)
        return
    with contextlib.closing(sqlite3.connect(database, timeout=30)) as db:
        db.execute("CREATE TABLE IF NOT EXISTS turns (id INTEGER PRIMARY KEY, chat TEXT, message TEXT, answer TEXT)")
        create_fence_table(db)
        answer(db, chat, message, int(length))


if __name__ == "__main__":
    main(*sys.argv[1:])
