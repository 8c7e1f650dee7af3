"""Run-once jobs with `codec="json"`. bindings-node/tests/codec.test.js checks the same stored bytes."""

import asyncio
import decimal
import pickle
from typing import Any

import pytest
from bed import Bed

from quorlock import AsyncClient, Client, JobResult, ResultNotStoredError

STORED = [("ch_7", '"ch_7"'), ("", '""'), (None, "null"), ({"é": [1, True]}, '{"é":[1,true]}'), ("\ud800", '"\\ud800"')]


def test_results_keep_their_type(client: Client, bed: Bed) -> None:
    for i, (value, text) in enumerate(STORED):
        job = client.run_once(f"job{i}", keep=60, codec="json")
        assert [job.run(lambda lease: value), job.run(lambda lease: 1 / 0), job.result()] == [value, value, JobResult(value)]  # noqa: B023
        assert bed.cmd(0, "GET", f"lock:{{job{i}}}:result").lstrip("0123456789") == f"j{text}"


@pytest.mark.parametrize("value", [decimal.Decimal("9.99"), b"x", float("nan"), "x" * 65535], ids=["decimal", "bytes", "nan", "large"])
def test_every_caller_gets_an_error_if_the_result_was_not_stored(client: Client, url: str, value: Any) -> None:
    job = client.run_once("job", keep=60, codec="json")
    with pytest.raises(ResultNotStoredError, match="cannot be stored") as first:
        job.run(lambda lease: value)
    assert first.value.result is value and pickle.loads(pickle.dumps(first.value)).name == "job"
    with pytest.raises(ResultNotStoredError, match="has already run"):
        job.run(lambda lease: 1 / 0)
    with pytest.raises(ResultNotStoredError, match="has already run"):
        job.result()
    job.forget()

    async def body(lease: object) -> Any:
        return value

    async def main() -> None:
        async with AsyncClient(url) as client:
            for problem in ("cannot be stored", "has already run"):
                with pytest.raises(ResultNotStoredError, match=problem):
                    await client.run_once("job", keep=60, codec="json").run(body)

    asyncio.run(main())


def test_the_largest_result_is_stored(client: Client) -> None:
    job = client.run_once("job", keep=60, codec="json")
    job.run(lambda lease: "x" * 65534)
    assert job.result() == JobResult("x" * 65534)


def test_workers_with_and_without_the_codec_share_results(client: Client) -> None:
    client.run_once("old", keep=60).run(lambda lease: "é")
    assert client.run_once("old", keep=60, codec="json").result() == JobResult("é")
    client.run_once("new", keep=60, codec="json").run(lambda lease: "é")
    assert client.run_once("new", keep=60).result() == JobResult("é")
    client.run_once("binary", keep=60).run(lambda lease: b"\xff")
    with pytest.raises(ResultNotStoredError, match="neither JSON nor a string"):
        client.run_once("binary", keep=60, codec="json").result()


def test_without_a_codec_json_is_stored_in_the_same_form(client: Client, bed: Bed) -> None:
    value = ["한" * 12_000, "\ud800"]  # 36 KB, but 72 KB with escapes
    job = client.run_once("job", keep=60)
    assert job.run(lambda lease: value) == value and job.result() == JobResult(value)
    assert bed.cmd(0, "GET", "lock:{job}:result").endswith('한","\\ud800"]')
