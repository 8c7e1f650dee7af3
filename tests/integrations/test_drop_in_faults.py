"""Where an original gets through a fault, its drop-in does too. Where it fails, its drop-in does not hang. Run with `-rP` to see the table.

A cell is one call, without retries of the lock's own. Its client has the default retries, a few, or the endless ones that BullMQ requires.
All cells of a fault run side by side.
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
from programs import eventually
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
# These last longer than a drop-in may retry them, except in a release with ioredis's default or endless retries.
ERROR_REPLIES = {
    "OOM": (["cmd 0 CONFIG SET maxmemory 1"], 45, ["cmd 0 CONFIG SET maxmemory 0"]),
    "NOREPLICAS": (["cmd 0 CONFIG SET min-replicas-to-write 1"], 45, ["cmd 0 CONFIG SET min-replicas-to-write 0"]),
    # The new primary is frozen, so the replica keeps its data.
    "READONLY": (["freeze 1", "cmd 0 REPLICAOF 127.0.0.1 {spare_port}"], 45, ["cmd 0 REPLICAOF NO ONE"]),
    "MISCONF": (["cmd 0 CONFIG SET stop-writes-on-bgsave-error yes"], 45, ["cmd 0 CONFIG SET stop-writes-on-bgsave-error no"]),
}
STILL_RETRYING = "a drop-in call is still retrying"


def connect(library, url):
    where = urlsplit(url)
    direct = library.Redis(host=where.hostname, port=where.port)
    if where.scheme == "redis":
        return direct
    return library.Sentinel([(where.hostname, where.port)]).master_for(where.path.strip("/"), retry=direct.get_retry())


def fail_a_snapshot(client):
    client.config_set("stop-writes-on-bgsave-error", "no", "save", "3600 1")
    Path(client.config_get("dir")["dir"], "dump.rdb").mkdir()
    client.bgsave()
    eventually(lambda: client.info("persistence")["rdb_last_bgsave_status"] == "err")


def prepare(stack, url, name, library, lock_class, call):
    """Returns a function that makes the cell's call, and returns its outcome."""
    loop = asyncio.new_event_loop()
    stack.callback(loop.close)

    def resolve(result):
        return loop.run_until_complete(result) if inspect.isawaitable(result) else result

    client = connect(library, url)
    if call == "extend":
        # The random delays of redis-py's retries must not decide the comparison.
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
@pytest.mark.parametrize("fault", FAULTS | ERROR_REPLIES)
def test_the_drop_ins_survive_what_the_originals_survive(fault, bed, start, stack, caplog):
    address = bed.ask("sentinels", 1) if fault == "failover" else bed.server()
    if fault == "reset connection":
        address = bed.ask("proxy", 0)
    if fault == "MISCONF":
        fail_a_snapshot(connect(redis, address))
    spare_port = urlsplit(bed.server()).port if fault == "READONLY" else None
    node = start("node", Path(__file__).with_name("drop_in_faults.js"), address)
    cells = {}
    for (library, (module, sides)), call in itertools.product(LIBRARIES.items(), CALLS):
        for side, lock_class in sides.items():
            name = f"{library}/{call}/{side}"
            cells[name] = prepare(stack, address, name, module, lock_class, call)
    node.expect("ready")

    begin, seconds, end = (FAULTS | ERROR_REPLIES)[fault]
    with ThreadPoolExecutor(len(cells)) as pool:
        for command in begin:
            bed.ask(*command.format(spare_port=spare_port).split())
        node.type("go\n")
        running = {name: pool.submit(cell) for name, cell in cells.items()}
        time.sleep(seconds)
        for command in end:
            bed.ask(*command.split())
    outcomes = {name: future.result() for name, future in running.items()} | json.loads(node.exits().out.splitlines()[-1])

    rows = {name.rpartition("/")[0] for name in outcomes}
    table = {row: (outcomes[f"{row}/original"], outcomes[f"{row}/drop-in"]) for row in sorted(rows)}
    print(*(f"{fault} | {row} | {theirs} | {ours}" for row, (theirs, ours) in table.items()), sep="\n")
    assert len(table) == 25
    if fault in ERROR_REPLIES or fault == "long outage":
        warnings = [line for line in node.err.splitlines() if STILL_RETRYING in line]
        print(*warnings, sep="\n")
        assert len(warnings) == 1 and ("refused" if fault == "long outage" else fault) in warnings[0]
        assert STILL_RETRYING in caplog.text
    if fault in ERROR_REPLIES:
        # A full server rejects only new locks. A release is retried for as long as ioredis would, and redlock's own script ignores the fault.
        patient = ["redlock 4/release", "redlock 5 with BullMQ/release", "redlock 5/release"]
        succeeds = [row for row in table if "extend" in row or "release" in row] if fault == "OOM" else patient
        assert [row for row, (_, ours) in table.items() if not ours.endswith("Error")] == succeeds
        assert all(table[row][1] == "ok" for row in succeeds)
        assert all(theirs.endswith("Error") for row, (theirs, _) in table.items() if "acquire" in row or "using" in row)
        return
    if fault == "long outage":
        assert [row for row, (theirs, ours) in table.items() if (theirs == "ok") != (ours == "ok") or ours == "False"] == []
        return
    assert [row for row, (_, ours) in table.items() if ours != "ok"] == []
    assert any(theirs == "ok" for theirs, _ in table.values())
    observer = connect(redis, address)
    for row in table:
        left = observer.ttl(f"{row}/drop-in")
        assert left > TTL if "extend" in row else (0 < left <= TTL) == ("acquire" in row), row
