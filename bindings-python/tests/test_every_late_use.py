"""Uses each handle in every way after its scope has ended. The use must fail, or be listed as harmless."""
# mypy: ignore-errors

import asyncio
from fnmatch import fnmatchcase

import endings
import pytest
from tables import FORMS, Bench, Case, both_forms, done, public_methods, record, run_with, verdict

from quorlock import QuorlockError

ENDINGS = {form: variables["ENDINGS"] for form, variables in both_forms(endings).items()}

# These may return normally, with the reason.
HARMLESS = {
    "Lease.release": "A second clean-up is common, and it returns False.",
    "Lease.wait_lost": "It returns at once.",
    "Lease.wait_wanted": "It returns at once.",
}
HARMLESS_AFTER_CLOSE = [
    *HARMLESS,
    *["Client.close", "Client.__enter__"],  # A second clean-up.
    "Client.get_or_run",  # The repeated call is a hit.
    *["Client.stats", "Client.rate_limit_stats", "Client.prometheus"],  # The final counts.
    *["*.__init__", "FenceGate.*", "MemoryServer.*", "redis_lock.*"],  # They do not belong to the client.
    # These only create an object, whose use fails.
    *["Client.lock*", "Client.semaphore", "Client.rw_lock", "RwLock.*", "Client.election", "Election.watch", "Client.atomic"],
    *["Client.run_once", "Client.scheduled", "ScheduledJob.at", "ScheduledJob.again", "*.__call__", "Client.rate_limit", "RateLimit.plus"],
]


async def repeat(name, call, handle):
    """Repeat a recorded call on this handle. A block is also left."""
    result = await done(call.function(handle, *call.bound.args[1:], **call.bound.kwargs))
    if name.endswith("__enter__"):
        await done((getattr(handle, "__aexit__", None) or handle.__exit__)(None, None, None))
    return result


async def problem_of(case, use):
    try:
        await use
    except QuorlockError as error:
        return None if error.kind in ("closed", "lost", "invalid") else f"{case}: {error!r}"
    return f"{case}: silently accepted"


@pytest.mark.parametrize("form", FORMS)
def test_a_lease_or_transaction_is_useless_after_its_end(request, url, form):
    async def outcomes(bench, client):
        calls, places = await record(bench, client), public_methods(form)
        for kind, ways in ENDINGS[form].items():
            for end in ways:
                for name, call in calls.items():
                    parameters = {"within", "lease"} & call.bound.signature.parameters.keys() if kind == "Lease" else ()
                    if name in HARMLESS or not (parameters or name.startswith(kind + ".")):
                        continue
                    handle = await done(end(client, case := Case(bench)))
                    assert kind != "Lease" or (not handle.held and handle.remaining == 0)
                    use = run_with(bench, client, call, places[name], *parameters, handle) if parameters else repeat(name, call, handle)
                    yield await problem_of(f"{name} after {end.__name__}", use)
                    for lease in case.kept if kind == "Lease" else ():
                        await done(lease.release())

    async def main():
        async with Bench(form, url) as bench:
            client = bench.client()
            found = [each async for each in outcomes(bench, client)]
            await done(client.close())
            return len(found), [each for each in found if each]

    verdict(request, *asyncio.run(main()))


@pytest.mark.parametrize("form", FORMS)
def test_nothing_works_after_its_client_is_closed(request, url, form):
    async def main():
        async with Bench(form, url) as bench:
            calls = await record(bench, client := bench.client())
            await done(client.close())
            found = [
                await problem_of(f"{name} after close", repeat(name, call, call.bound.args[0]))
                for name, call in calls.items()
                if "self" in call.bound.arguments and not any(fnmatchcase(name, each) for each in HARMLESS_AFTER_CLOSE)
            ]
            return len(found), [each for each in found if each]

    verdict(request, *asyncio.run(main()))
