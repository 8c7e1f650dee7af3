"""A lock's name and label stay text in a log."""

import logging
import queue
from logging.handlers import QueueHandler
from typing import Any

from quorlock import Client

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
