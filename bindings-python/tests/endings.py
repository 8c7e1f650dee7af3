"""The ways in which a handle's scope ends. Each function returns the handle, and `tables.py` derives its blocking form."""
# mypy: ignore-errors

import contextlib

import quorlock

ENDINGS = {"Lease": [], "Transaction": []}


def ends(kind):
    return ENDINGS[kind].append


async def identity(handle):
    return handle


async def kept_by(run):
    kept = []

    async def body(handle=None):
        kept.append(handle or quorlock.current_lease())

    await run(body)
    return kept[0]


@ends("Lease")
async def block(client, case):
    async with client.lock(case.key) as lease:
        return lease


@ends("Lease")
async def release(client, case):
    await (lease := await client.acquire(case.key)).release()
    return lease


@ends("Lease")
async def export(client, case):
    await (lease := await client.acquire(case.key)).export()
    return lease


@ends("Lease")
async def downgrade(client, case):
    lease = await client.rw_lock(case.key).write().acquire()
    async with await lease.downgrade():
        return lease


@ends("Lease")
async def multi_lock(client, case):
    async with client.lock_all([case.key, case.key + "2"]) as lease:
        return lease


@ends("Lease")
async def inner_level(client, case):
    case.kept.append(outer := await client.acquire(case.key))
    async with client.lock(case.key, within=outer) as lease:
        return lease


@ends("Lease")
async def loss(client, case):
    with contextlib.suppress(quorlock.LockLostError):
        async with client.lock(case.key) as lease:
            case.rival.break_lock(case.key)
    return lease


@ends("Lease")
async def close(_, case):
    async with quorlock.AsyncClient(case.url, **case.options) as own:
        return await own.acquire(case.key)


@ends("Lease")
async def decorated_function(client, case):
    return await kept_by(lambda body: client.locked(case.key)(body)())


@ends("Lease")
async def term(client, case):
    return await kept_by(client.election(case.key).run)


@ends("Lease")
async def run_once(client, case):
    return await kept_by(client.run_once(case.key, keep=600).run)


@ends("Lease")
async def scheduled_run(client, case):
    return (await kept_by(client.scheduled(case.key, every=86400).run)).lease


@ends("Transaction")
async def function_returns(client, case):
    return await client.atomic().transaction(case.key, identity)


@ends("Transaction")
async def function_raises(client, case):
    async def body(tx):
        raise LookupError(tx)

    try:
        await client.atomic().transaction(case.key, body)
    except LookupError as error:
        case.kept.append(error)
        return error.args[0]


@ends("Transaction")
async def commit(client, case):
    async def body(tx):
        tx.queue("INCR", case.key)
        return tx

    return await client.atomic().transaction(case.key, body)


@ends("Transaction")
async def next_attempt(client, case):
    async def body(tx):
        case.kept.append(tx)
        tx.queue("INCR", case.key)
        if tx.attempt == 1:
            case.db.incr(case.key)

    await client.atomic().transaction(case.key, body)
    return case.kept[-2]
