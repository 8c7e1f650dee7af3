"""`status`, `watch` and `break` find a lock with and without `--exact-keys`."""

import json

from bed import connect
from quorlock import Client
from quorlock.compat.redis_lock import Lock

from .helpers import Start


def test_status_watch_and_break_find_the_lock_of_a_drop_in(cli: Start, url: str) -> None:
    lock = Lock(connect(url), "orders:42", timeout=100)
    assert lock.acquire()
    status = cli("status", "orders:42").exits()
    assert status.out.startswith("orders:42: held") and "pass --exact-keys" in status.err
    assert json.loads(cli("status", "orders:42", "--json").exits().out)["held"]
    assert "--exact-keys" in cli("status").exits().err
    cli("watch", "orders:42").expect("orders:42: held")
    refused = cli("break", "orders:42", "--yes").exits(1)
    assert refused.out == "" and "pass --exact-keys" in refused.err and lock.owned()
    cli("break", "orders:42", "--yes", "--exact-keys").exits()
    assert not lock.owned()


def test_the_other_key_is_mentioned_only_if_it_may_be_a_lock(cli: Start, client: Client, url: str) -> None:
    connect(url).hset("job", "field", "data")
    assert repr(cli("status", "job").exits()) == "job: free\n"
    assert "was not held" in cli("break", "job", "--yes").exits().err
    with client.lock("other"):
        assert "omit --exact-keys" in cli("break", "other", "--yes", "--exact-keys").exits(1).err
