"""Runs examples/python/chat_run.py through a stop, a replacement and a crash."""

import contextlib
import signal
import sqlite3
import tempfile

from runner import EXAMPLES, PYTHON, Bed, Process

ENDLESS = "100000"


def chat_run(_: str) -> None:
    """Each run but a crashed one saves exactly what it has streamed, before the next run or the stop button returns."""
    with Bed() as bed, tempfile.TemporaryDirectory() as folder:
        url, database = bed.servers(1), f"{folder}/chats.db"

        def start(*words: str) -> Process:
            return Process([PYTHON, str(EXAMPLES / "python/chat_run.py"), database, "42", *words], url)

        def turns() -> list[tuple[str, str | None]]:
            with contextlib.closing(sqlite3.connect(database)) as db:
                return db.execute("SELECT message, answer FROM turns ORDER BY id").fetchall()

        def streamed(run: Process) -> str:
            code, output, errors = run.end()
            assert code == 0, errors
            return " ".join(["word1", *output.split()])

        with start("first", ENDLESS) as first:
            first.until("word1")
            with start("second", ENDLESS) as second:
                second.until("word1")
                assert turns() == [("first", streamed(first)), ("second", None)]
                with start("--stop") as stop:
                    assert stop.end()[0] == 0
                assert turns()[1] == ("second", streamed(second))

        with start("third", ENDLESS) as crashed:
            crashed.until("word1")
            crashed.signal(signal.SIGKILL)
        with start("fourth", "3") as fourth:
            fourth.until("word1")
            assert streamed(fourth) == "word1 word2 word3"
        assert turns()[2:] == [("third", None), ("fourth", "word1 word2 word3")]
