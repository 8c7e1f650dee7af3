"""The list of operations is complete, so that the tables which run it cover every public method."""
# mypy: ignore-errors

import asyncio
from fnmatch import fnmatchcase

import pytest
from operations import EXCUSED
from tables import FORMS, Bench, done, public_methods, record


@pytest.mark.parametrize("form", FORMS)
def test_every_public_method_is_either_called_or_excused(url, form):
    async def main():
        async with Bench(form, url) as bench:
            called = await record(bench, client := bench.client())
            await done(client.close())
            return called

    uncalled = public_methods(form).keys() - asyncio.run(main()).keys()
    assert [name for name in uncalled if not any(fnmatchcase(name, excuse) for excuse in EXCUSED)] == [], "add these to operations.py"
    assert [excuse for excuse in EXCUSED if not any(fnmatchcase(name, excuse) for name in uncalled)] == [], "remove these excuses"
