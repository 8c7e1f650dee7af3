"""How a decorator computes the lock's name from the arguments of a call."""

import asyncio
import functools
import re
from collections.abc import Callable

import pytest

from quorlock import AsyncClient, Client, InvalidArgumentError, current_lease


def test_a_name_function_keeps_its_own_defaults(client: Client) -> None:
    @client.locked(lambda order, region="eu": f"{region}/{order}")
    def pay(order: int, region: str | None = None, dry_run: bool = False) -> str:
        return current_lease().name

    assert [pay(1), pay(1, dry_run=True), pay(1, "us"), pay(1, region="us", dry_run=True)] == ["eu/1", "eu/1", "us/1", "us/1"]


def test_a_name_function_gets_the_arguments_that_it_declares(client: Client) -> None:
    def pay(user: str, number: int = 7, *, body: object = None) -> str:
        return current_lease().name

    by_number = client.locked(lambda number: f"orders/{number}")(pay)
    assert [by_number("u", 1), by_number(user="u", number=2, body={}), by_number("u")] == ["orders/1", "orders/2", "orders/7"]
    assert client.run_once(lambda number: f"jobs/{number}", keep=0, codec="json")(pay)("u", 3) == "jobs/3"
    assert client.locked(lambda: "all")(pay)("u") == "all"
    # A function that takes every argument of the call gets them as they are, whatever it names them.
    assert client.locked(lambda a, b: f"{a}/{b}")(pay)("u", 1) == "u/1"
    assert client.locked(lambda *args, **kwargs: f"{len(args)}/{len(kwargs)}")(pay)("u", body=1) == "1/1"

    @functools.wraps(pay)
    def with_user(number: int) -> str:
        return pay("u", number)

    assert client.locked(lambda number: f"orders/{number}")(with_user)(5) == "orders/5"
    with pytest.raises(InvalidArgumentError, match="takes 'id', which is not a parameter"):
        client.locked(lambda id: f"orders/{id}")(lambda self, number: None)


def test_a_name_that_looks_like_a_template_is_refused(client: Client) -> None:
    def pay(number: int) -> str:
        return current_lease().name

    async def pay_async(number: int) -> None: ...

    twin = AsyncClient("memory://mistakes")
    decorations: list[Callable[[str], object]] = [
        lambda name: client.locked(name)(pay),
        lambda name: client.run_once(name, keep=0)(pay),
        lambda name: twin.locked(name)(pay_async),
        lambda name: twin.run_once(name, keep=0)(pay_async),
    ]
    for decorate in decorations:
        for name in ("orders/{number}", "orders/{number.real}", "orders/{number:03}"):
            with pytest.raises(InvalidArgumentError, match=re.escape(f"lambda number: f{name!r}")):
                decorate(name)
    assert client.locked("{orders}/all")(pay)(1) == "{orders}/all"
    assert client.locked(lambda: "orders/{number}")(pay)(1) == "orders/{number}"
    for decorate in decorations[1::2]:
        with pytest.raises(InvalidArgumentError, match=re.escape("lambda number: f'{{orders}}/all/{number}'")):
            decorate("{orders}/all")
    asyncio.run(twin.close())


def test_a_name_function_without_parameters_works_above_a_decorator_that_injects_an_argument(client: Client) -> None:
    def handler(session: str, event: int) -> int:
        return event

    injected = functools.wraps(handler)(lambda *args: handler("session", *args))
    assert client.run_once(lambda: "handler", keep=60)(injected)(7) == 7
