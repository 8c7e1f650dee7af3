"""`quorlock status` without a name, which reads several locks in one transaction."""

import contextlib
import json
import time
from collections.abc import Callable
from typing import Any

import pytest
import quorlock
from programs import Program, eventually
from protocol_proxy import Link
from shared_fixtures import on_backends
from stores import Etcd

from .support import FrameProxy

pytestmark = on_backends("etcd")

Start = Callable[..., Program]


class ReadCounter(FrameProxy):
    """Counts the requests that name a lock."""

    reads = 0

    def on_request(self, link: Link, message: bytes) -> None:
        self.reads += b"lock:{" in message
        super().on_request(link, message)


def listed(start: Start, url: str) -> list[dict[str, Any]]:
    return list(json.loads(start("quorlock", "status", "--json", QUORLOCK_URL=url).exits().out))


def test_locks_share_a_transaction_but_not_their_entries(
    server: Etcd, client: quorlock.Client, start: Start, stack: contextlib.ExitStack, enqueue: Any
) -> None:
    # The keys of these names start like those of "job", or like its expiry records.
    names = ["job", "job/w", "{job}s", "{job}/h", "{job}%released", *(f"n/{number}" for number in range(59))]
    leases = {name: client.acquire(name, label=name) for name in names}
    waiter = enqueue(client)
    proxy = stack.enter_context(contextlib.closing(ReadCounter(server)))
    found = {lock["name"]: (lock["fence"], lock["holder"]["label"], lock["waiters"]) for lock in listed(start, proxy.url)}
    assert found == {name: (lease.fence, name, int(name == "job")) for name, lease in leases.items()}
    assert proxy.reads == 3, "two for 64 locks, and one for the queue"
    assert all(lease.release() for lease in leases.values()) and waiter.result(20).release()


@pytest.mark.slow
def test_a_server_with_a_low_limit_on_operations_lists_all_locks(
    start_server: Callable[..., Etcd], connect: Callable[..., quorlock.Client], start: Start
) -> None:
    etcd = start_server("--max-txn-ops=32")
    client = connect(etcd.url)
    leases = [client.acquire(f"orders/{number}") for number in range(40)]
    assert {lock["name"]: lock["fence"] for lock in listed(start, etcd.url)} == {lease.name: lease.fence for lease in leases}


@pytest.mark.slow
def test_a_released_lock_that_a_restart_has_prolonged_is_not_listed(
    start_server: Callable[[], Etcd], connect: Callable[..., quorlock.Client], start: Start
) -> None:
    etcd = start_server()
    client = connect(etcd.url)
    for name, seconds in {"slow": 600, "due": 6}.items():
        client.run_once(name, keep=0, at_least_for=seconds).run(lambda _: None)
    due = time.time() + 6
    etcd.kill()
    eventually(lambda: time.time() > due)
    etcd.start()
    eventually(lambda: client.ping(5)[0].error is None)
    assert [lock["name"] for lock in listed(start, etcd.url)] == ["slow"]
