"""An AsyncSession has a cart, but has not loaded its eager collection. The claim's reload must not load it either.

Every short program must match a plain transaction, and fail where that fails.
"""

import asyncio
import contextlib
import functools
import itertools
import os
import subprocess
import sys

import pytest
import sqlalchemy as sa
from quorlock.sql import claim_fence_async, create_fence_table_async, fenced_transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncAttrs, AsyncSession, create_async_engine

from .bank import engine_url, run
from .matrix import on_databases
from .recipes import ORMS

# MissingGreenlet leaves a coroutine behind.
pytestmark = pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning", "ignore:coroutine .* was never awaited")

KINDS = {
    "list": {"lazy": "selectin"},
    "joined": {"lazy": "joined"},
    "set": {"lazy": "selectin", "collection_class": set},
    "dict": {"lazy": "selectin", "collection_class": orm.attribute_keyed_dict("id")},
}
STARTS = "created the cart", "read one line"
STEPS = "add", "append", "delete", "insert", "flush", "query", "await", "read"
MORE_STEPS = "link", "unlink", "expire", "refresh", "savepoint"


@functools.cache
def models(kind):
    base = type("Base", (AsyncAttrs, orm.declarative_base()), {"__abstract__": True})

    def model(name, table, **columns):
        attributes = {"__module__": __name__, "__tablename__": table, "id": sa.Column(sa.Integer, primary_key=True), **columns}
        return type(f"{name}_{kind}", (base,), attributes)

    cart = orm.relationship(f"Cart_{kind}", back_populates="lines", lazy="selectin")
    line = model("Line", "line", cart_id=sa.Column(sa.ForeignKey("cart.id")), price=sa.Column(sa.Integer), cart=cart)
    return model("Cart", "cart", total=sa.Column(sa.Integer), lines=orm.relationship(line, back_populates="cart", **KINDS[kind])), line


def prices(lines):
    return sorted(each.price for each in (lines.values() if isinstance(lines, dict) else lines))


class Program:
    def __init__(self, session, kind="list"):
        self.session, self.kind, (self.Cart, self.Line) = session, kind, models(kind)
        self.cart = self.added = None
        self.seen = []

    async def sql(self, *statements):
        for statement in statements:
            await self.session.execute(sa.text(statement))

    async def start(self, start="read one line"):
        await self.sql("DELETE FROM line", "DELETE FROM cart")
        if start == "created the cart":
            self.session.add(cart := self.Cart(id=1, total=0))
        else:
            await self.sql("INSERT INTO cart (id, total) VALUES (1, 0)", "INSERT INTO line (id, cart_id, price) VALUES (1, 1, 1)")
            cart = (await self.session.get(self.Line, 1)).cart
        await self.session.commit()
        self.session.expire(cart, ["lines"])  # A joined collection comes with its line's cart.
        self.cart = cart

    async def step(self, step, price=10):
        session, cart, Line = self.session, self.cart, self.Line
        match step:
            case "add":
                self.added = Line(id=price, cart_id=1, price=price)
                session.add(self.added)
            case "append":
                line, self.added = self.added or Line(id=price, price=price), None
                getattr(cart.lines, {"set": "add", "dict": "set"}.get(self.kind, "append"))(line)
            case "link":
                session.add(Line(id=price, price=price, cart=cart))
            case "unlink" if last := await session.scalar(sa.select(Line).where(Line.cart_id == 1).order_by(Line.id.desc())):
                last.cart = None
            case "delete" if first := await session.scalar(sa.select(Line).where(Line.id == 1)):
                await session.delete(first)
            case "insert":
                await self.sql(f"INSERT INTO line (id, cart_id, price) VALUES ({price}, 1, {price})")
            case "flush":
                await session.flush()
            case "query":
                await session.scalar(sa.select(self.Cart))
            case "expire":
                session.expire(cart, ["lines"])
            case "refresh":
                await session.refresh(cart)
            case "savepoint":
                savepoint = await session.begin_nested()
                await self.step("insert", price)
                await savepoint.rollback()
            case "await":
                self.seen.append(prices(await cart.awaitable_attrs.lines))
            case "read":
                self.seen.append(prices(cart.lines))

    async def run(self, steps, lease):
        """Returns what the program has read and written, or None if it fails."""
        with contextlib.suppress(sa.exc.SQLAlchemyError):
            async with fenced_transaction(self.session, lease) if lease else self.session.begin():
                for number, step in enumerate((*steps, "await"), 1):
                    await self.step(step, 10**number)
                return self.seen, (await self.session.execute(sa.text("SELECT cart_id, price FROM line ORDER BY id"))).all()


@contextlib.asynccontextmanager
async def open_engine(url, kind="list"):
    engine = create_async_engine(url)
    try:
        async with AsyncSession(engine) as session:
            await create_fence_table_async(session)
        async with engine.begin() as connection:
            await connection.run_sync(models(kind)[0].metadata.create_all)
        yield engine
    finally:
        await engine.dispose()


def assert_unnoticed(kind, start, all_steps, lease):
    async def result(engine, steps, lease):
        async with AsyncSession(engine, expire_on_commit=False) as session:
            await (program := Program(session, kind)).start(start)
            return await program.run(steps, lease)

    async def main():
        async with open_engine("sqlite+aiosqlite://", kind) as engine:
            for steps in all_steps:
                expected[steps] = await result(engine, steps, None)
                actual[steps] = await result(engine, steps, lease)

    expected, actual = {}, {}
    asyncio.run(main())
    assert {steps: (actual[steps], expected[steps]) for steps in all_steps if actual[steps] != expected[steps]} == {}
    assert all(expected[steps] for steps in all_steps if not {"append", "read"} & {*steps})


@pytest.mark.slow
@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize("first", STEPS)
def test_every_program_of_three_steps_keeps_its_result(first, start, leases):
    assert_unnoticed("list", start, [(first, *rest) for rest in itertools.product(STEPS, repeat=2)], leases[1])


@pytest.mark.slow
@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize("kind", KINDS)
def test_every_program_of_two_steps_keeps_its_result_with_backrefs_and_other_collections(kind, start, leases):
    assert_unnoticed(kind, start, [each for length in range(3) for each in itertools.product(STEPS + MORE_STEPS, repeat=length)], leases[1])


@pytest.mark.parametrize("start", STARTS)
def test_a_new_line_is_counted_once(start, leases):
    examples = "add query", "add await", "add append query", "query add append", "read insert query", "link flush", "link add query", "unlink flush"
    assert_unnoticed("list", start, [tuple(each.split()) for each in examples], leases[1])


@pytest.fixture
def with_cart(database_url, other, leases):
    """Runs a function with a program that has started, and a function that opens a fenced block."""

    async def main(body, kind, **options):
        async with open_engine(engine_url(database_url, True), kind) as engine, AsyncSession(engine, expire_on_commit=False) as session:
            await (program := Program(session, kind)).start(**options)
            await body(program, lambda: fenced_transaction(session, leases[1]))

    yield lambda body, kind="list", **options: asyncio.run(main(body, kind, **options))
    for table in "line", "cart":
        run(other, f"DROP TABLE IF EXISTS {table}")


@on_databases()
@pytest.mark.parametrize("step", ["flush", "query", "await"])
def test_every_read_sees_what_a_rival_wrote_before_each_claim(step, with_cart, other):
    async def body(program, fenced):
        line = await program.session.get(program.Line, 1)
        await program.session.commit()
        run(other, "UPDATE line SET price = 2")
        run(other, "INSERT INTO line (id, cart_id, price) VALUES (3, 1, 3)")
        async with fenced():
            await program.step(step)
            assert (prices(await program.cart.awaitable_attrs.lines), line.price) == ([2, 3], 2)
        run(other, "DELETE FROM line WHERE id = 3")
        program.session.expire(program.cart, ["lines"])
        async with fenced():
            await program.step(step)
            assert prices(await program.cart.awaitable_attrs.lines) == [2]

    with_cart(body)


@on_databases("postgresql")
def test_a_second_claim_of_a_transaction_replaces_the_items_of_the_first(with_cart, other, leases):
    async def body(program, _):
        await claim_fence_async(program.session, leases[1])
        await program.step("await")
        run(other, "INSERT INTO line (id, cart_id, price) VALUES (3, 1, 3)")
        await claim_fence_async(program.session, leases[1])
        assert prices(program.cart.lines) == [1, 3]

    with_cart(body)


def in_memory(body):
    async def main():
        async with open_engine("sqlite+aiosqlite://") as engine, AsyncSession(engine, expire_on_commit=False) as session:
            await session.run_sync(lambda sync: Base.metadata.create_all(sync.connection()))
            await body(session)

    asyncio.run(main())


Base = orm.declarative_base(cls=AsyncAttrs)
TAGGED = sa.Table("tagged", Base.metadata, sa.Column("post", sa.ForeignKey("post.id")), sa.Column("tag", sa.ForeignKey("tag.id")))


class Tag(Base):
    __tablename__ = "tag"
    id = sa.Column(sa.Integer, primary_key=True)


class Post(Base):
    __tablename__ = "post"
    id = sa.Column(sa.Integer, primary_key=True)
    tags = orm.relationship(Tag, TAGGED, backref="posts", lazy="selectin")


@pytest.mark.parametrize("flushes", [False, True])
def test_a_backref_writes_each_association_once(flushes, leases):
    async def body(session):
        session.add_all([post := Post(id=1), Tag(id=1)])
        await session.flush()
        await session.execute(TAGGED.insert().values(post=1, tag=1))
        await session.commit()
        async with fenced_transaction(session, leases[1]):
            session.add(Tag(id=2, posts=[post]))
            if flushes:
                await session.flush()
            (await post.awaitable_attrs.tags).append(Tag(id=3))
            assert [each.id for each in post.tags] == [1, 2, 3]
        assert sorted(await session.scalars(sa.select(TAGGED.c.tag))) == [1, 2, 3]

    in_memory(body)


def test_a_new_session_does_not_import_the_repair(leases, monkeypatch):
    async def body(session):
        async with fenced_transaction(session, leases[1]):
            session.add(Tag(id=1))
        assert await session.scalar(sa.select(Tag.id)) == 1

    monkeypatch.setitem(sys.modules, "quorlock._sql._sqlalchemy_refresh", None)
    in_memory(body)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_these_tests_pass_on_sqlalchemy_2_0():
    environment = os.environ | {"PYTHONPATH": str(ORMS / "sqlalchemy-2.0")}
    subprocess.run([sys.executable, "-c", "import sqlalchemy; assert sqlalchemy.__version__.startswith('2.0.')"], env=environment, check=True)
    files = __file__, __file__.replace("unloaded_collections", "used_sessions")
    subprocess.run([sys.executable, "-m", "pytest", "-q", *files, "-k", "not sqlalchemy_2_0"], env=environment, check=True)
