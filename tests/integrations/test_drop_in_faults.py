"""Where an original gets through a fault, its drop-in does too. Run with `-rP` to see the table.

A cell is one call, without retries of the lock's own, through a client with the default retries. All cells of a fault run side by side.
"""

import asyncio
import functools
import inspect
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import redis
from quorlock.compat.redis_lock import AsyncLock, Lock

pytestmark = pytest.mark.slow

TTL = 120
LIBRARIES = {
    "redis-py": (redis, {"original": redis.lock.Lock, "drop-in": Lock}),
    "redis-py asyncio": (redis.asyncio, {"original": redis.asyncio.lock.Lock, "drop-in": AsyncLock}),
}
CALLS = ["acquire", "extend", "release", "acquire with a token", "release with a token"]

FAULTS = {
    # The testbed's commands that begin the fault, its seconds, and those that end it.
    "restart": (["cmd 0 SAVE", "kill 0"], 1.5, ["start-with-data 0"]),
    "stall": (["freeze 0"], 3, ["thaw 0"]),
    "stall beyond socket_timeout": (["freeze 0"], 6, ["thaw 0"]),
    "reset connection": (["proxy-set 0 swallow"], 1, ["proxy-set 0 cut"]),
    # The sentinel promotes the replica by itself.
    "failover": (["cmd 0 SET replicated yes", "cmd 0 WAIT 1 4000", "kill 0"], 0, []),
    "long outage": (["cmd 0 SAVE", "kill 0"], 25, ["start-with-data 0"]),
}


def connect(library, url):
    where = urlsplit(url)
    direct = library.Redis(host=where.hostname, port=where.port)
    if where.scheme == "redis":
        return direct
    return library.Sentinel([(where.hostname, where.port)]).master_for(where.path.strip("/"), retry=direct.get_retry())


def prepare(stack, url, name, library, lock_class, call):
    """Returns a function that makes the cell's call, and returns its outcome."""
    loop = asyncio.new_event_loop()
    stack.callback(loop.close)

    def resolve(result):
        return loop.run_until_complete(result) if inspect.isawaitable(result) else result

    client = connect(library, url)
    if call == "extend":
        # Both sides run redis-py's own code, so its random delays must not decide the comparison.
        client.set_retry(library.retry.Retry(redis.backoff.ConstantBackoff(1), 10))
    stack.callback(lambda: resolve(client.connection_pool.disconnect()))
    lock = lock_class(client, name, TTL, blocking=False, thread_local=False)
    acquire = functools.partial(lock.acquire, token="mine" if call.endswith("token") else None)
    assert resolve(client.ping()) and resolve(acquire())
    if call.startswith("acquire"):
        resolve(lock.release())
    action = {"acquire": acquire, "extend": lambda: lock.extend(TTL), "release": lock.release}[call.split()[0]]

    def outcome():
        try:
            return "False" if resolve(action()) is False else "ok"
        except redis.RedisError as error:
            return type(error).__name__

    return outcome


@pytest.mark.parametrize("url", [""])
@pytest.mark.parametrize("fault", FAULTS)
def test_the_drop_ins_survive_what_the_originals_survive(fault, bed, start, stack):
    address = bed.ask("sentinels", 1) if fault == "failover" else bed.server()
    if fault == "reset connection":
        address = bed.ask("proxy", 0)
    node = start("node", Path(__file__).with_name("drop_in_faults.js"), address)
    cells = {}
    for (library, (module, sides)), call in itertools.product(LIBRARIES.items(), CALLS):
        for side, lock_class in sides.items():
            name = f"{library}/{call}/{side}"
            cells[name] = prepare(stack, address, name, module, lock_class, call)
    node.expect("ready")

    begin, seconds, end = FAULTS[fault]
    with ThreadPoolExecutor(len(cells)) as pool:
        for command in begin:
            bed.ask(*command.split())
        node.type("go\n")
        running = {name: pool.submit(cell) for name, cell in cells.items()}
        time.sleep(seconds)
        for command in end:
            bed.ask(*command.split())
    outcomes = {name: future.result() for name, future in running.items()} | json.loads(node.exits().out.splitlines()[-1])

    rows = {name.rpartition("/")[0] for name in outcomes}
    table = {row: (outcomes[f"{row}/original"], outcomes[f"{row}/drop-in"]) for row in sorted(rows)}
    print(*(f"{fault} | {row} | {theirs} | {ours}" for row, (theirs, ours) in table.items()), sep="\n")
    assert len(table) == 17
    if fault == "long outage":
        assert [row for row, (theirs, ours) in table.items() if (theirs == "ok") != (ours == "ok") or ours == "False"] == []
        return
    # redis-py's asyncio client keeps retrying the old primary, and the drop-in inherits its `extend`.
    if fault == "failover" and table["redis-py asyncio/extend"][0] != "ok":
        del table["redis-py asyncio/extend"]
    assert [row for row, (_, ours) in table.items() if ours != "ok"] == []
    assert any(theirs == "ok" for theirs, _ in table.values())
    observer = connect(redis, address)
    for row in table:
        left = observer.ttl(f"{row}/drop-in")
        assert left > TTL if "extend" in row else (0 < left <= TTL) == ("acquire" in row), row
