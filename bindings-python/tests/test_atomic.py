"""Atomic updates and fenced writes, blocking and in asyncio."""

import asyncio
import pickle
import signal
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from typing import Any

import pytest
from bed import Bed, connect, finish, line, python, until
from test_process import wait_child

import quorlock
from quorlock import (
    AsyncClient,
    AsyncTransaction,
    Balances,
    Client,
    ClosedError,
    ConflictError,
    FenceGate,
    InvalidArgumentError,
    ServerRefusedError,
    StaleFenceError,
    Transaction,
)
from quorlock._quorlock import Replacement

Body = Callable[[Any], Awaitable[Any]]
Run = Callable[..., None]
Fork = Callable[[Callable[[], object]], int]
MIN, MAX = -(2**63), 2**63 - 1
BATCH = Replacement.BATCH
# These tests are not about servers that are late.
PATIENT = 2.0


def drive(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """What a coroutine gives that never has to wait."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("it waits")


class Blocking:
    """The blocking verbs as coroutines, for tests that are written once for both halves."""

    def __init__(self, verbs: Any) -> None:
        self._verbs = verbs

    def __getattr__(self, name: str) -> Any:
        verb = getattr(self._verbs, name)
        if name in ("attempt", "queue"):
            return verb

        async def call(*args: Any, **options: Any) -> Any:
            if name == "transaction" and args[1] is not None:
                keys, body = args
                return verb(keys, lambda tx: drive(body(Blocking(tx))), **options)
            return verb(*args, **options)

        return call


@pytest.fixture(params=["sync", "async"])
def run(request: pytest.FixtureRequest, url: str) -> Run:
    """Runs a body with the atomic updates of one half or the other."""

    def run(body: Body, urls: str | list[str] = url) -> None:
        async def main() -> None:
            if request.param == "async":
                async with AsyncClient(urls, server_timeout=PATIENT) as client:
                    await body(client.atomic())
            else:
                with Client(urls, server_timeout=PATIENT) as client:
                    await body(Blocking(client.atomic()))

        asyncio.run(main())

    return run


@pytest.fixture
def plain(url: str) -> Iterator[Any]:
    """A plain client, to look at the keys."""
    with connect(url) as plain:
        yield plain


async def refused(call: Awaitable[Any], text: str) -> None:
    """The server says no, and nothing was done."""
    with pytest.raises(ServerRefusedError, match=text) as caught:
        await call
    assert caught.value.outcome == "not applied"


def test_compare_and_set(run: Run, plain: Any, bed: Bed) -> None:
    async def body(atomic: Any) -> None:
        compare_and_set = atomic.compare_and_set
        assert not await compare_and_set("k", "a", "b"), "absent is not a"
        assert await compare_and_set("k", None, b"a\0\xff") is True
        assert await compare_and_set("k", None, "c") is False, "it exists"
        assert not await compare_and_set("k", "a", "b")
        assert await compare_and_set("k", b"a\0\xff", "", ttl=50)
        assert await compare_and_set("k", "", "ü")
        assert 40_000 < plain.pttl("k") <= 50_000 and plain.get("k") == "ü", "the TTL is kept"
        assert not await compare_and_set("k", "x", None)
        assert await compare_and_set("k", "ü".encode(), None)
        assert not plain.exists("k") and not await compare_and_set("k", "ü", None)
        plain.rpush("list", "a")
        await refused(compare_and_set("list", "a", "b"), "holds a list")
        await refused(compare_and_set("list", "a", None), "holds a list")
        for wrong in [("k", None, None), ("", None, "a"), ("k", 1.5, "a"), ("k", "a", True), ("k", "a", [b"a"])]:
            with pytest.raises(InvalidArgumentError):
                await compare_and_set(*wrong)

    run(body)


def test_counters_are_exact_to_64_bits(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        plain.set("n", 10, ex=50)
        assert await atomic.decrement_if_at_least("n", 3) == 7
        assert await atomic.decrement_if_at_least("n", 8) is None
        assert await atomic.decrement_if_at_least("n", 8, floor=-1) == -1
        assert await atomic.increment_if_at_most("n", 5, 4) == 4
        assert await atomic.increment_if_at_most("n", 1, 4) is None
        assert plain.get("n") == "4" and plain.ttl("n") > 40, "the TTL is kept"
        for value, n, limit, down in [
            (MAX, 1, MAX - 1, MAX - 1),
            (MAX, 1, MAX, None),
            (-1, MAX, MIN, MIN),
            (2**53 + 1, 1, 2**53, 2**53),
            (2**53, 1, 2**53, None),
        ]:
            plain.set("n", value)
            assert await atomic.decrement_if_at_least("n", n, limit) == down
        plain.set("n", MIN)
        assert await atomic.increment_if_at_most("n", MAX, MAX) == -1
        plain.set("n", -MAX)
        assert await atomic.increment_if_at_most("n", 1, -MAX) is None
        plain.set("text", "1.5")
        plain.sadd("set", 1)
        await refused(atomic.decrement_if_at_least("text", 1), '"text" does not hold a 64-bit integer')
        await refused(atomic.increment_if_at_most("none", 1, 5), '"none" does not exist')
        await refused(atomic.increment_if_at_most("set", 1, 5), "holds a set, not a string")

    run(body)


def test_transfer(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        plain.mset({"a": 10, "b": -3, "full": MAX - 1, "text": "x"})
        moved = await atomic.transfer("a", "b", 4)
        assert moved == Balances(source=6, target=1) and isinstance(moved, Balances)
        assert await atomic.transfer("a", "b", 7) is None
        assert await atomic.transfer("a", "full", 1) == (5, MAX)
        await refused(atomic.transfer("a", "full", 1), '"full" would exceed 64 bits')
        await refused(atomic.transfer("a", "none", 1), '"none" does not exist')
        await refused(atomic.transfer("text", "a", 1), '"text" does not hold')
        for wrong in [("a", "a", 1), ("a", "b", 0), ("a", "b", MAX + 1)]:
            with pytest.raises(InvalidArgumentError):
                await atomic.transfer(*wrong)
        assert plain.mget("a", "b") == ["5", "1"]

    run(body)


def test_a_transaction_is_tried_again_until_nobody_interferes(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        plain.set("n", 1)
        attempts = []

        async def append(tx: Any) -> tuple[int, bytes]:
            attempts.append(tx.attempt)
            n = await tx.get("n")
            if tx.attempt < 3:
                plain.incr("n" if tx.attempt == 1 else "m")
            assert await tx.get("none") is None
            tx.queue("SET", "n", n + b"\xff")
            tx.queue(b"HSET", "h", "int", 7, "float", 0.1, "text", "ü")
            return tx.attempt, n

        assert await atomic.transaction(["n", "m"], append) == (3, b"2")
        assert attempts == [1, 2, 3]

        async def read(tx: Any) -> None:
            assert await tx.get("n") == b"2\xff"
            assert await tx.read("HGETALL", "h") == [b"int", b"7", b"float", b"0.1", b"text", "ü".encode()]
            assert await tx.read("STRLEN", "n") == 2 and await tx.read("HGET", "h", "none") is None
            commands: list[tuple[Any, ...]] = [(), ("EXEC",), ("GET", True), ("GET", None), ("GET", ["n"])]
            for wrong in commands:
                with pytest.raises(InvalidArgumentError):
                    tx.queue(*wrong)
                with pytest.raises(InvalidArgumentError):
                    await tx.read(*wrong)
            with pytest.raises(InvalidArgumentError, match="may only read"):
                await tx.read("SET", "n", "1")
            await refused(tx.read("LLEN", "n"), "WRONGTYPE")

        assert await atomic.transaction("n", read) is None

    run(body)


def test_a_transaction_that_meets_others_for_ever_is_a_conflict(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        async def meet(tx: Any) -> None:
            plain.incr("n")
            tx.queue("SET", "n", 0)

        for options, text in [({"max_attempts": 3}, "gave up after 3 attempts"), ({"wait": 0}, "timed out after 0 ms")]:
            plain.delete("n")
            with pytest.raises(ConflictError, match=text) as caught:
                await atomic.transaction(["n"], meet, **options)
            error = pickle.loads(pickle.dumps(caught.value))
            assert (error.attempts, error.name, error.outcome) == (int(plain.get("n")), "n", "not applied")

    run(body)


def test_what_a_body_raises_comes_out_and_nothing_is_written(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        mine = ZeroDivisionError("mine")

        async def fail(tx: Any) -> None:
            tx.queue("SET", "n", 1)
            raise mine

        with pytest.raises(ZeroDivisionError) as caught:
            await atomic.transaction("n", fail)
        assert caught.value is mine and not plain.exists("n")
        until(lambda: unwatched(plain) == 1)

        async def partly(tx: Any) -> None:
            tx.queue("SET", "n", 1)
            tx.queue("INCR", "list")

        plain.rpush("list", "x")
        with pytest.raises(ServerRefusedError, match="command 2 of 2: WRONGTYPE") as partial:
            await atomic.transaction("n", partly)
        assert partial.value.outcome == "partly applied" and plain.get("n") == "1"

    run(body)


def unwatched(plain: Any) -> int:
    """How many attempts were given up."""
    return int(plain.info("commandstats").get("cmdstat_unwatch", {}).get("calls", 0))


def test_a_transaction_is_not_a_loop(client: Client) -> None:
    for atomic in client.atomic(), AsyncClient("memory://loop").atomic():
        with pytest.raises(InvalidArgumentError, match="pass the loop's body as a function"):
            _ = atomic.transaction("n")


def test_an_exception_gives_up_at_once(bed: Bed, client: Client, plain: Any) -> None:
    kept: list[Any] = []  # neither the transaction nor a traceback keeps it

    def leave(tx: Transaction) -> None:
        kept.append(tx)
        tx.queue("SET", "n", 1)
        raise ZeroDivisionError

    for _ in range(12):
        with pytest.raises(ZeroDivisionError) as error:
            client.atomic().transaction("n", leave)
        kept.append(error)
    assert not plain.exists("n") and int(bed.ask("clients", 0)) < 8
    with pytest.raises(InvalidArgumentError, match="no attempt"):
        kept[0].get("n")


def test_a_cancellation_gives_up_at_once(url: str, plain: Any) -> None:
    async def main() -> None:
        async with AsyncClient(url, server_timeout=PATIENT) as client:
            kept: list[Any] = []

            async def hang(tx: AsyncTransaction) -> None:
                tx.queue("SET", "n", 1)
                kept.append(tx)
                await asyncio.sleep(60)

            for number in range(12):
                task = asyncio.create_task(client.atomic().transaction("n", hang))
                while len(kept) == 2 * number:
                    await asyncio.sleep(0.001)
                task.cancel()
                with pytest.raises(asyncio.CancelledError) as error:
                    await task
                kept.append(error)
            await asyncio.to_thread(until, lambda: unwatched(plain) == 12)
            assert not plain.exists("n")

    asyncio.run(main())


@pytest.mark.parametrize("half", ["threads", "tasks"])
def test_o72_transactions_of_many_lose_no_update(url: str, plain: Any, half: str) -> None:
    """A tenth of the case, which Rust runs whole: on a busy machine that takes minutes here."""
    plain.set("n", 0)
    options: dict[str, Any] = {"max_attempts": 3, "wait": 60}
    if half == "threads":
        with Client(url, server_timeout=PATIENT) as client:

            def count() -> None:
                def add(tx: Transaction) -> None:
                    tx.queue("SET", "n", int(tx.get("n") or 0) + 1)

                for _ in range(10):
                    client.atomic().transaction("n", add, **options)

            threads = [threading.Thread(target=count) for _ in range(50)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
    else:

        async def main() -> None:
            async with AsyncClient(url, server_timeout=PATIENT) as client:

                async def add(tx: AsyncTransaction) -> None:
                    tx.queue("SET", "n", int(await tx.get("n") or 0) + 1)

                async def count() -> None:
                    for _ in range(10):
                        await client.atomic().transaction("n", add, **options)

                await asyncio.gather(*(count() for _ in range(50)))

        asyncio.run(main())
    assert plain.get("n") == "500"


def test_a_body_that_could_not_run_is_refused(url: str, client: Client) -> None:
    def generator(tx: Any) -> Iterator[int]:
        yield 1

    async def coroutine(tx: Any) -> None: ...

    transaction: Any = client.atomic().transaction
    for body in (generator, coroutine, 5):
        with pytest.raises(InvalidArgumentError, match="^body = "):
            transaction("n", body)

    async def main() -> None:
        async with AsyncClient(url) as other:
            transaction: Any = other.atomic().transaction
            for body in (generator, "body"):
                with pytest.raises(InvalidArgumentError, match="^body = "):
                    await transaction("n", body)
            with pytest.raises(TypeError, match="await"):
                await transaction("n", lambda tx: 5)
            assert await transaction("n", lambda tx: coroutine(tx)) is None

    asyncio.run(main())


def test_replace(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        replace = atomic.replace
        kinds: list[tuple[str, Any, int, Callable[[], Any], Any]] = [
            ("string", ["ab", b"", "ü"], 4, lambda: plain.get("k"), "abü"),
            ("string", "all of it", 9, lambda: plain.get("k"), "all of it"),
            ("hash", {"f": "1", "g": b"2"}, 2, lambda: plain.hgetall("k"), {"f": "1", "g": "2"}),
            ("hash", [("f", "1"), ["f", b"3"]], 1, lambda: plain.hgetall("k"), {"f": "3"}),
            ("list", ("x", b"y", "x"), 3, lambda: plain.lrange("k", 0, -1), ["x", "y", "x"]),
            ("set", {"x", "y"}, 2, lambda: plain.smembers("k"), {"x", "y"}),
            ("sorted_set", {"x": 2, "y": float("-inf")}, 2, lambda: plain.zrange("k", 0, -1), ["y", "x"]),
            ("sorted_set", [("x", 0.1)], 1, lambda: plain.zscore("k", "x"), 0.1),
        ]
        for kind, items, size, look, found in kinds:
            plain.delete("k")
            assert await replace("k", kind, items, ttl=50) == size
            assert look() == found and 40 < plain.ttl("k") <= 50
            assert await replace("k", kind, items) == size
            assert look() == found and 40 < plain.ttl("k"), "the TTL is kept"
            await refused(replace("k", "list" if kind == "set" else "set", ["z"]), "holds a")
            assert look() == found
            assert await replace("k", kind, []) == 0 and not plain.exists("k")
        until(lambda: plain.keys("*shadow*") == [])

    run(body)


def test_a_large_value_is_written_batch_by_batch(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        plain.rpush("k", "old")
        size = 2 * BATCH + 7
        seen: list[tuple[int, int]] = []

        def progress(count: int) -> None:
            seen.append((count, plain.llen("k")))

        taken = 0

        def numbers() -> Iterator[str]:
            nonlocal taken
            for taken in range(size):
                yield str(taken)

        assert await atomic.replace("k", "list", numbers(), progress=progress) == size
        assert seen == [(BATCH, 1), (2 * BATCH, 1), (size, 1)]
        assert plain.lrange("k", 0, -1) == [str(number) for number in range(size)]

        mine = ZeroDivisionError("mine")

        def failing() -> Iterator[str]:
            for number in range(BATCH + 1):
                yield str(number)
            assert len(plain.keys("{k}:shadow:*")) == 1
            raise mine

        def stop(count: int) -> None:
            raise mine

        for items, told in [(failing(), seen.append), (iter(["a"]), stop)]:
            with pytest.raises(ZeroDivisionError) as caught:
                await atomic.replace("k", "list", items, progress=told)
            assert caught.value is mine and plain.llen("k") == size
            until(lambda: plain.keys("*shadow*") == [])

    run(body)


def test_integers_are_stored_in_decimal(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        assert await atomic.compare_and_set("k", None, 0) and await atomic.compare_and_set("k", 0, MIN)
        assert plain.get("k") == str(MIN)
        await atomic.fenced_set("k", 7, 1)
        assert await atomic.decrement_if_at_least("k", 2) == 5
        for key, kind, items in [("k", "string", 12), ("h", "hash", {1: MAX}), ("l", "list", range(2)), ("z", "sorted_set", {4: 1})]:
            await atomic.replace(key, kind, items)
        assert (plain.get("k"), plain.hgetall("h"), plain.lrange("l", 0, -1), plain.zscore("z", "4")) == ("12", {"1": str(MAX)}, ["0", "1"], 1)

    run(body)


@pytest.mark.slow
def test_replace_keeps_its_shadow_key_while_the_source_pauses(url: str, plain: Any) -> None:
    def items() -> Iterator[int]:
        yield from range(BATCH)
        [shadow] = plain.keys("*shadow*")
        plain.pexpire(shadow, 40_000)
        while (left := plain.pttl(shadow)) <= 40_000:
            assert left > 0
            time.sleep(0.1)
        yield BATCH

    with Client(url, server_timeout=PATIENT) as client:
        assert client.atomic().replace("k", "list", items()) == BATCH + 1


def test_replace_takes_what_comes_asynchronously(url: str, plain: Any) -> None:
    async def main() -> None:
        async def items(end: int, error: Exception | None = None) -> AsyncIterator[str]:
            for number in range(end):
                await asyncio.sleep(0)
                yield str(number)
            if error is not None:
                raise error

        async def pairs() -> AsyncIterator[tuple[str, str]]:
            yield "f", "v"

        async with AsyncClient(url, server_timeout=PATIENT) as client:
            atomic = client.atomic()
            counts: list[int] = []
            assert await atomic.replace("k", "list", items(BATCH + 1), progress=counts.append) == BATCH + 1
            assert counts == [BATCH, BATCH + 1] and plain.lindex("k", -1) == str(BATCH)
            assert await atomic.replace("h", "hash", pairs()) == 1 and plain.hgetall("h") == {"f": "v"}
            with pytest.raises(ZeroDivisionError):
                await atomic.replace("k", "list", items(BATCH, ZeroDivisionError()))

            async def never() -> AsyncIterator[str]:
                async for item in items(BATCH):
                    yield item
                await asyncio.sleep(60)

            task = asyncio.create_task(atomic.replace("k", "list", never()))
            await asyncio.to_thread(until, lambda: plain.keys("*shadow*"))
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            await asyncio.to_thread(until, lambda: plain.keys("*shadow*") == [])
            assert plain.llen("k") == BATCH + 1
            assert await atomic.replace("k", "list", items(0)) == 0 and not plain.exists("k")

    asyncio.run(main())


def test_a_fenced_value_refuses_a_smaller_token(run: Run, plain: Any) -> None:
    async def body(atomic: Any) -> None:
        await atomic.fenced_set("k", "a", 5)
        await atomic.fenced_set("k", b"b\xff", 5)
        await atomic.fenced_set("k", "c", 7, ttl=50)
        with pytest.raises(StaleFenceError, match="6 is stale: 7 has been seen") as caught:
            await atomic.fenced_set("k", "d", 6)
        error = caught.value
        assert (error.current_fence, error.name, error.kind) == (7, "k", "stale")
        again = pickle.loads(pickle.dumps(error))
        assert type(again) is StaleFenceError and again.current_fence == 7 and again.__dict__ == error.__dict__
        assert plain.get("k") == "c" and plain.get("{k}:fence") == "7" and 40 < plain.ttl("k") <= 50
        await atomic.fenced_set("k", "e", 2**53 - 1)
        with pytest.raises(StaleFenceError) as largest:
            await atomic.fenced_set("k", "e", 2**53 - 2)
        assert largest.value.current_fence == 2**53 - 1

        script = """redis.call('INCRBY', KEYS[1], ARGV[1])
            return {redis.call('GET', KEYS[1]), #KEYS, ARGV[2], ARGV[3], false, {1, {ok = 'fine'}}}"""
        given = await atomic.fenced_update(["n", "m"], 3, script, [40, b"\xff", 0.1])
        assert given == [b"40", 2, b"\xff", b"0.1", None, [1, b"fine"]]
        with pytest.raises(StaleFenceError) as stale:
            await atomic.fenced_update("n", 2, script, args=(40, "", ""))
        assert stale.value.current_fence == 3 and plain.get("n") == "40"
        assert await atomic.fenced_update("n", 3, "return nil") is None
        with pytest.raises(ServerRefusedError, match="dear me") as failed:
            await atomic.fenced_update("n", 3, "error('dear me')")
        assert failed.value.outcome == "unknown"
        plain.rpush("list", "x")
        await refused(atomic.fenced_set("list", "x", 1), "holds a list")

    run(body)


def test_wrong_arguments_are_refused_before_anything_is_sent(run: Run, bed: Bed) -> None:
    wrong: list[tuple[str, tuple[Any, ...], dict[str, Any], str]] = [
        ("compare_and_set", (b"k", None, "a"), {}, "key"),
        ("compare_and_set", ("k", 1.0, "a"), {}, "expected = float"),
        ("compare_and_set", ("k", None, "\ud800"), {}, "new = str"),
        ("compare_and_set", ("k", None, bytearray(b"a")), {}, "new = bytearray"),
        ("compare_and_set", ("k", None, "a"), {"ttl": 0}, "ttl"),
        ("compare_and_set", ("k", None, "a"), {"ttl": "5"}, "ttl"),
        ("compare_and_set", ("k", "a", None), {"ttl": 5}, "ttl"),
        ("decrement_if_at_least", ("k", 1.0), {}, "n"),
        ("decrement_if_at_least", ("k", True), {}, "n"),
        ("decrement_if_at_least", ("k", -1), {}, "n"),
        ("decrement_if_at_least", ("k", 1, MIN - 1), {}, "floor"),
        ("increment_if_at_most", ("k", MAX + 1, 5), {}, "n"),
        ("increment_if_at_most", ("k", 1, "5"), {}, "ceiling"),
        ("transfer", ("a", "b", 10**400), {}, "amount"),
        ("transfer", (5, "b", 1), {}, "source"),
        ("replace", ("k", "zset", []), {}, "kind"),
        ("replace", ("k", 5, []), {}, "kind"),
        ("replace", ("k", "set", "members"), {}, "items = str"),
        ("replace", ("k", "list", b"members"), {}, "items = bytes"),
        ("replace", ("k", "set", {"a": "b"}), {}, "items = dict"),
        ("replace", ("k", "set", ["a", 5.0]), {}, "items = float"),
        ("replace", ("k", "hash", ["ab"]), {}, "items = str"),
        ("replace", ("k", "hash", [("a", "b", "c")]), {}, "items = tuple"),
        ("replace", ("k", "hash", {"a": True}), {}, "items = bool"),
        ("replace", ("k", "sorted_set", {"a": "5"}), {}, "score = str"),
        ("replace", ("k", "sorted_set", {"a": True}), {}, "score = bool"),
        ("replace", ("k", "sorted_set", {"a": float("nan")}), {}, "score"),
        ("replace", ("k", "set", []), {"ttl": -1}, "ttl"),
        ("fenced_set", ("k", "v", 0), {}, "fence"),
        ("fenced_set", ("k", "v", -1), {}, "fence"),
        ("fenced_set", ("k", "v", 2**53), {}, "fence"),
        ("fenced_set", ("k", "v", 1.0), {}, "fence"),
        ("fenced_set", ("k", True, 1), {}, "value = bool"),
        ("fenced_update", ([], 1, "return 1"), {}, "keys"),
        ("fenced_update", (5, 1, "return 1"), {}, "keys = int"),
        ("fenced_update", ("k", 1, b"return 1"), {}, "script"),
        ("fenced_update", ("k", 1, "return 1", "abc"), {}, "args = str"),
        ("fenced_update", ("k", 1, "return 1", [None]), {}, "args = NoneType"),
        ("fenced_update", ("k", 1, "return 1", [True]), {}, "args = bool"),
        ("transaction", ([], print), {}, "keys"),
        ("transaction", (["a", "a"], print), {}, "keys"),
        ("transaction", ([b"a"], print), {}, "keys"),
        ("transaction", ("a", print), {"max_attempts": 0}, "max_attempts"),
        ("transaction", ("a", print), {"max_attempts": True}, "max_attempts"),
        ("transaction", ("a", print), {"wait": -1}, "wait"),
    ]

    async def body(atomic: Any) -> None:
        bed.ask("monitor", 0, "start")
        for verb, args, options, text in wrong:
            with pytest.raises(InvalidArgumentError, match=rf"^{text}"):
                await getattr(atomic, verb)(*args, **options)
        with pytest.raises(TypeError):
            await atomic.replace("k", "set", 5)
        with pytest.raises(TypeError):
            await atomic.compare_and_set("k", None, "a", 5)
        assert bed.ask("monitor", 0, "count") == "0"

    run(body)


async def each_verb(atomic: Any, error: type[Exception], text: str) -> None:
    """Every verb ends so."""

    async def nothing(tx: Any) -> None: ...

    for verb, args in [
        ("compare_and_set", ("k", None, "a")),
        ("compare_and_set", ("k", "a", None)),
        ("decrement_if_at_least", ("k", 1)),
        ("increment_if_at_most", ("k", 1, 1)),
        ("transfer", ("k", "l", 1)),
        ("transaction", ("k", nothing)),
        ("replace", ("k", "set", ["a"])),
        ("fenced_set", ("k", "a", 1)),
        ("fenced_update", ("k", 1, "return 1")),
    ]:
        with pytest.raises(error, match=text):
            await getattr(atomic, verb)(*args)


def test_between_several_servers_nothing_is_atomic(run: Run, bed: Bed) -> None:
    async def body(atomic: Any) -> None:
        await each_verb(atomic, InvalidArgumentError, "the servers of a quorum do not share data")

    run(body, urls=bed.servers(2))


def test_a_closed_client(url: str, plain: Any) -> None:
    client = Client(url, server_timeout=PATIENT)
    atomic = client.atomic()

    def close(tx: Transaction) -> None:
        tx.queue("SET", "n", 1)
        client.close()

    with pytest.raises(ClosedError):
        atomic.transaction("n", close)
    asyncio.run(each_verb(Blocking(atomic), ClosedError, "closed"))

    async def main() -> None:
        client = AsyncClient(url, server_timeout=PATIENT)
        atomic = client.atomic()

        async def body(tx: AsyncTransaction) -> None:
            tx.queue("SET", "n", 1)
            await client.close()

        with pytest.raises(ClosedError):
            await atomic.transaction("n", body)
        await each_verb(atomic, ClosedError, "closed")

    asyncio.run(main())
    assert not plain.exists("n")


def test_a_transaction_is_of_no_use_in_a_forked_child(client: Client, plain: Any, fork: Fork) -> None:
    atomic = client.atomic()

    def child(tx: Transaction) -> int:
        calls: list[Callable[[], object]] = [lambda: tx.get("n"), lambda: tx.queue("SET", "n", 2)]
        for call in calls:
            with pytest.raises(ClosedError, match="in process"):
                call()
        atomic.transaction("m", lambda mine: mine.queue("INCR", "m"))
        atomic.replace("k", "set", ["a"])
        return 7

    def body(tx: Transaction) -> None:
        tx.queue("SET", "n", 1)
        assert wait_child(fork(lambda: child(tx))) == 7
        assert (plain.get("n"), plain.get("m")) == (None, "1")

    atomic.transaction("n", body)
    assert plain.get("n") == "1", "the child has left it alone"


INTERRUPTED = """
import sys, quorlock
atomic = quorlock.Client(sys.argv[1], server_timeout=30, ttl=600).atomic()
atomic.compare_and_set("first", None, "")
def body(tx):
    print("ready", flush=True)
    sys.stdin.readline()
    if sys.argv[2] == "commit":
        tx.queue("SET", "n", 1)
    else:
        atomic.compare_and_set("n", None, "1")
atomic.transaction("n", body)
"""


@pytest.mark.parametrize("wait", ["commit", "verb"])
def test_ctrl_c_ends_a_wait(bed: Bed, url: str, plain: Any, wait: str) -> None:
    slow = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "delay=25")  # after a rest of 20 round trips a PING would go first, and be the call that waits
    process = python(INTERRUPTED, slow, wait)
    assert line(process) == "ready"
    bed.ask("proxy-set", 0, "mute")
    assert process.stdin is not None
    process.stdin.write("\n")
    until(lambda: plain.exists("n"))
    begin = time.monotonic()
    process.send_signal(signal.SIGINT)
    _, errors = finish(process)
    assert errors.rstrip().endswith("KeyboardInterrupt")
    assert time.monotonic() - begin < 5


def test_cancelling_a_task_ends_its_call(bed: Bed, url: str, plain: Any) -> None:
    async def main() -> None:
        client = AsyncClient(bed.ask("proxy", 0), server_timeout=30, ttl=600)
        atomic = client.atomic()
        await atomic.compare_and_set("first", None, "")

        async def body(tx: AsyncTransaction) -> None:
            bed.ask("proxy-set", 0, "mute")
            tx.queue("SET", "n", 1)

        task = asyncio.create_task(atomic.transaction("n", body))
        await asyncio.to_thread(until, lambda: plain.exists("n"))
        begin = time.monotonic()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert time.monotonic() - begin < 5
        bed.ask("proxy-set", 0, "cut")  # or the end would wait for answers
        await client.close()

    asyncio.run(main())


def test_a_gate_lets_no_stale_token_pass() -> None:
    gate = FenceGate(capacity=2)
    for fence in (5, 5, 7):
        gate.admit("a", fence)
    with pytest.raises(StaleFenceError) as caught:
        gate.admit("a", 6)
    assert (caught.value.current_fence, caught.value.name) == (7, "a")
    gate.admit("b", 10)
    gate.admit("c", 20)
    with pytest.raises(StaleFenceError) as forgotten:
        gate.admit("a", 6)
    assert forgotten.value.current_fence == 7
    wrong: Any
    for wrong in (0, -1, 2**53, True, 1.0, None):
        with pytest.raises(InvalidArgumentError, match="^fence = "):
            gate.admit("a", wrong)
    for wrong in (b"a", None, "\ud800"):
        with pytest.raises(InvalidArgumentError, match="^resource = "):
            gate.admit(wrong, 5)
    for wrong in (0, -1, True, "5", 2**64):
        with pytest.raises(InvalidArgumentError, match="^capacity = "):
            FenceGate(wrong)
    with pytest.raises(TypeError, match="pickle"):
        pickle.dumps(gate)


def test_a_gate_is_shared_by_threads() -> None:
    gate = FenceGate()
    passed: list[list[int]] = []
    together = threading.Barrier(8)

    def enter(first: int) -> None:
        mine = []
        together.wait()
        for fence in range(first, 4000, 8):
            try:
                gate.admit("a", fence)
            except StaleFenceError as error:
                assert error.current_fence is not None and error.current_fence > fence
            else:
                mine.append(fence)
        passed.append(mine)

    threads = [threading.Thread(target=enter, args=(number,)) for number in range(1, 9)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(passed) == 8 and any(mine and mine[-1] == 3999 for mine in passed)
    with pytest.raises(StaleFenceError) as caught:
        gate.admit("a", 1)
    assert caught.value.current_fence == 3999


def test_they_belong_to_the_process(client: Client) -> None:
    atomic = client.atomic()
    for thing in (atomic, atomic.transaction("n", lambda tx: tx)):
        with pytest.raises(TypeError, match="cannot be copied or pickled"):
            pickle.dumps(thing)
