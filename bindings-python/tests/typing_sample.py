"""What a user writes, checked by `mypy --strict` (test_typing.py). Never run."""

from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from typing import Any

import quorlock
from quorlock import AsyncClient, AsyncLease, AsyncTransaction, Balances, Client, Decision, Duration, Lease, Transaction


def pause() -> Duration:
    return timedelta(seconds=5)


def blocking() -> None:
    with Client("redis://localhost", ttl=30, wait=None, label="me") as client:
        with client.lock("orders/42", wait=pause(), max_hold=60, renew=True) as lease:
            fence: int = lease.fence
            left: float = lease.remaining + lease.extend(10)
            lost: bool = lease.lost or lease.wait_lost(0.5)
            print(fence, left, lost, lease.lost_reason, lease.name)
        maybe: Lease | None = client.try_acquire("report")
        if maybe is not None:
            exported: str = maybe.export()
            adopted: Lease = client.adopt(exported)
            released: bool = adopted.release()
            print(released)

        @client.locked("report", busy="skip")
        def report(day: int, *, quick: bool = False) -> str:
            return f"{day} {quick}"

        @client.locked(lambda order: f"orders/{order}", wait=5)
        def pay(order: int) -> int:
            return order

        text: str | None = report(1, quick=True)
        number: int = pay(42)
        print(text, number)
        for status in client.ping(1):
            print(status.address, status.latency, status.error)
        client.close(drain=timedelta(seconds=1))


async def asynchronous() -> None:
    async with AsyncClient(["redis://a", "redis://b", "redis://c"]) as client:
        async with client.lock("orders/42", wait=5) as lease:
            held: AsyncLease = lease
            await held.confirm()
            left: float = await held.extend()
            print(left)
        maybe: AsyncLease | None = await client.try_acquire("report")
        if maybe is not None:
            await maybe.release()

        @client.locked("report", busy="skip")
        async def report(day: int) -> str:
            return f"{day}"

        @client.locked(lambda order: f"orders/{order}")
        async def pay(order: int) -> int:
            return order

        text: str | None = await report(1)
        number: int = await pay(42)
        print(text, number)


def updates(client: Client) -> None:
    atomic = client.atomic()
    done: bool = atomic.compare_and_set("a", None, b"new", ttl=pause()) or atomic.compare_and_set("a", "old", None)
    left: int | None = atomic.decrement_if_at_least("stock", 3, floor=-5)
    used: int | None = atomic.increment_if_at_most("used", 1, 10)
    balances: Balances | None = atomic.transfer("alice", "bob", 5)
    if balances is not None:
        sum: int = balances.source + balances.target
        print(done, left, used, sum)

    def take(tx: Transaction) -> int:
        stock = int(tx.get("stock") or 0)
        tx.queue("SET", b"stock", stock - 1)
        tx.queue("ZADD", "taken", 1.5, "me")
        return tx.attempt

    attempts: int = atomic.transaction(["stock", "taken"], take, max_attempts=5, wait=pause())
    print(attempts, atomic.transaction("stock", lambda tx: tx.read("HGETALL", "h"), wait=1))

    def lines() -> Iterator[str]:
        yield "a"

    size: int = atomic.replace("log", "string", lines(), progress=print)
    size += atomic.replace("log", "list", ["a", b"b"]) + atomic.replace("log", "string", b"all of it")
    size += atomic.replace("h", "hash", {"f": "v"}) + atomic.replace("h", "hash", [("f", b"v")], ttl=60)
    size += atomic.replace("z", "sorted_set", {"m": 1}) + atomic.replace("z", "sorted_set", [(b"m", 1.5)])
    atomic.fenced_set("a", "v", 5, ttl=60)
    reply: int | bytes | list[Any] | None = atomic.fenced_update(["a"], 5, "return ARGV[1]", [1, "a", b"b", 1.5])
    print(size, reply)
    quorlock.FenceGate(capacity=5).admit("a", 5)


async def asynchronous_updates(client: AsyncClient) -> None:
    atomic = client.atomic()
    balances: Balances | None = await atomic.transfer("alice", "bob", 5)

    async def take(tx: AsyncTransaction) -> int:
        stock = int(await tx.get("stock") or 0)
        tx.queue("SET", b"stock", stock - 1)
        return tx.attempt

    attempts: int = await atomic.transaction(["stock", "taken"], take, max_attempts=5)
    print(attempts, balances, await atomic.transaction("stock", lambda tx: tx.read("HGETALL", "h"), wait=1))

    async def lines() -> AsyncIterator[str]:
        yield "a"

    async def fields() -> AsyncIterator[tuple[str, bytes]]:
        yield "a", b"b"

    size: int = await atomic.replace("log", "string", lines(), progress=print)
    size += await atomic.replace("h", "hash", fields()) + await atomic.replace("h", "hash", {b"f": "v"})
    print(size)


def limits(client: Client) -> None:
    limiter: quorlock.RateLimit = client.rate_limit("api", 100, pause(), burst=10, batch=5)
    decision: Decision = limiter.take() if limiter.peek() else limiter.acquire(2, wait=5)
    allowed: bool = decision.allowed
    remaining: int = decision.remaining
    seconds: float = decision.retry_after + decision.full_after
    limiter.reset()
    print(limiter.name, allowed, remaining, seconds)


async def asynchronous_limits(client: AsyncClient) -> None:
    limiter: quorlock.AsyncRateLimit = client.rate_limit("api", 100, 1)
    decision: Decision = await limiter.take(5)
    if not decision and not await limiter.peek():
        await limiter.acquire(wait=timedelta(seconds=5))
        await limiter.reset()


def sharing(client: Client) -> None:
    with client.lock_all(["a", "b"], wait=5) as lease:
        names: list[str] = lease.names
        print(names)
    pool: quorlock.Semaphore = client.semaphore("pool", 10, ttl=30)
    with pool:
        for holder in pool.holders():
            print(holder.host, holder.label)
    cache: quorlock.RwLock = client.rw_lock("cache")
    with cache.write(wait=5) as writer, writer.downgrade() as reader:
        held: Lease = reader
        print(held)
    with cache.read():
        pass


async def asynchronous_sharing(client: AsyncClient) -> None:
    pool: quorlock.AsyncSemaphore = client.semaphore("pool", 10)
    async with client.lock_all(name for name in "ab"), pool:
        print(len(await pool.holders()))
    async with client.rw_lock("cache").write() as writer, await writer.downgrade() as reader:
        held: AsyncLease = reader
        print(held)


def leading(client: Client) -> None:
    election: quorlock.Election = client.election("scheduler", label="me", lock_delay=pause())
    with election.campaign() as lease:
        term: int = lease.fence
    leader: quorlock.LockInfo | None = election.leader()
    for leader in election.watch():
        print(term, leader)

    def lead(lease: Lease) -> str:
        return lease.name

    name: str = election.run(lead)
    print(name)


async def asynchronous_leading(client: AsyncClient) -> None:
    election: quorlock.AsyncElection = client.election("scheduler")
    async for leader in election.watch():
        found: quorlock.LockInfo | None = leader
        print(found)

    async def lead(lease: AsyncLease) -> int:
        return lease.fence

    term: int = await election.run(lead)
    print(term)


def once(client: Client) -> None:
    @client.run_once("nightly", keep=timedelta(hours=12), at_least_for=60)
    def nightly() -> None: ...

    @client.run_once(lambda day: f"report/{day}", keep=86400, wait=0, busy="skip")
    def report(day: int, *, quick: bool = False) -> str:
        return f"{day} {quick}"

    nightly()
    text: bytes | None = report(1, quick=True)
    job: quorlock.RunOnce = client.run_once("report/1", keep=86400)
    text = job.run(lambda lease: f"{lease.fence}")
    result: quorlock.JobResult | None = job.result()
    if result is not None:
        text = result.value
        job.forget()
    print(text)


async def asynchronous_once(client: AsyncClient) -> None:
    @client.run_once("nightly", keep=0)
    async def nightly() -> None: ...

    @client.run_once(lambda day: f"report/{day}", keep=86400)
    async def report(day: int) -> bytes:
        return b"%d" % day

    async def body(lease: AsyncLease) -> str:
        return lease.name

    await nightly()
    text: bytes | None = await report(1) or await client.run_once("a", keep=1).run(body)
    print(text)


def errors(client: Client) -> None:
    try:
        client.acquire("orders/42", wait=0)
    except quorlock.LockBusyError as error:
        timeout: TimeoutError = error
        name: str | None = error.name
        print(timeout, name, error.attempts, error.elapsed, error.outcome)
    except quorlock.UnavailableError as error:
        connection: ConnectionError = error
        for address, cause in error.servers:
            print(connection, address, cause)
    except quorlock.StaleFenceError as error:
        current: int | None = error.current_fence
        print(current)
    except (quorlock.LockLostError, quorlock.ConflictError, quorlock.ServerRefusedError):
        raise
    except quorlock.InvalidArgumentError as error:
        value: ValueError = error
        print(value)
    except (quorlock.ClosedError, quorlock.InternalError) as error:
        kind: str = error.kind
        print(kind)


async def nested(client: quorlock.AsyncClient) -> float:
    await quorlock.current_lease().confirm()
    async with client.lock("a", within=quorlock.current_lease()) as lease:
        return await lease.extend()


def nested_blocking() -> float:
    lease: quorlock.Lease = quorlock.current_lease()
    quorlock.current_lease().confirm()
    return lease.extend()
