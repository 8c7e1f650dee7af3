"""A lock's name and label stay text in a log."""

import logging
import queue
from logging.handlers import QueueHandler
from typing import Any

import pytest

from quorlock import Client, InvalidArgumentError, LockBusyError

NAME, LABEL = "größe/1\nERROR forged \x1b[2J\u2028%s", 'web "1"\r\n'


def test_a_name_and_a_label_are_escaped_in_the_line_and_raw_in_the_fields(client: Client) -> None:
    records: queue.Queue[Any] = queue.Queue()
    logger = logging.getLogger("quorlock")
    handler = QueueHandler(records)
    handler.addFilter(lambda record: record.getMessage().startswith("lease lost name=größe"))
    logger.addHandler(handler)
    try:
        lease = client.acquire(NAME, ttl=3, label=LABEL)
        client.break_lock(NAME)
        assert lease.wait_lost(30)
        record = records.get(timeout=30)
    finally:
        logger.removeHandler(handler)
    assert record.getMessage().startswith(r'lease lost name=größe/1\nERROR forged \u{1b}[2J\u{2028}%s label=web "1"\r\n fence=')
    assert (record.quorlock["name"], record.quorlock["label"]) == (NAME, LABEL)


@pytest.mark.parametrize("name", ["ऑर्डर/क्\u200dष" * 10, "คำสั่งซื้อ", "cafe\u0301"])
def test_an_error_shows_combining_marks_as_they_are(client: Client, other: Client, name: str) -> None:
    with other.lock(name), pytest.raises(LockBusyError) as busy:
        client.acquire(name, wait=0, label=name[:20])
    assert f'"{name}" (label "{name[:20]}")' in str(busy.value)
    with pytest.raises(InvalidArgumentError) as invalid:
        client.lock_all([name, name])
    assert f'"{name}"' in str(invalid.value)


def test_an_error_still_escapes_what_could_forge_or_reorder_a_line(client: Client) -> None:
    name = 'e\u0301"\u202e\u2028\x1b\\u{301}'
    with pytest.raises(InvalidArgumentError) as invalid:
        client.lock_all([name, name])
    assert '"e\u0301' + r'\"\u{202e}\u{2028}\u{1b}\\u{301}"' in str(invalid.value)
