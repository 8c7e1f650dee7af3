"""`quorlock status` without a name, which reads several locks after one sync."""

import contextlib
import json
from collections.abc import Callable

import pytest
import quorlock
from programs import Program
from shared_fixtures import on_backends
from stores import ZooKeeper

from .proxy import SYNC, ZooKeeperProxy

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]


def test_locks_share_a_sync(server: ZooKeeper, client: quorlock.Client, start: Callable[..., Program], stack: contextlib.ExitStack) -> None:
    def count_syncs(locks: int) -> int:
        with contextlib.closing(ZooKeeperProxy(server)) as proxy:
            assert len(json.loads(start("quorlock", "status", "--json", QUORLOCK_URL=proxy.url).exits().out)) == locks
            return int(proxy.count(SYNC))

    stack.enter_context(client.lock("first"))
    for_one = count_syncs(1)
    for number in range(64):
        stack.enter_context(client.lock(f"n/{number}"))
    assert count_syncs(65) == for_one + 1, "one for each 64 locks"
