"""The transparency test for a SQLAlchemy session that has objects from before the claim. The manual lists each difference that is pinned here.

An operation is blocking code, which an AsyncSession runs with `run_sync`. There, `without_io` shows that an attribute needs no `await`.
"""

import asyncio
import contextlib
import gc
import uuid
import weakref
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from quorlock import InvalidArgumentError
from quorlock._sql import _sqlalchemy_refresh
from quorlock.sql import claim_fence, claim_fence_async, fenced_transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from .bank import engine_url, run
from .matrix import on_databases

Base = orm.declarative_base()


class Purchase(Base):
    __tablename__ = "purchase"
    id = sa.Column(sa.Integer, primary_key=True)
    wallet_id = sa.Column(sa.ForeignKey("wallet.id"))
    amount, version = sa.Column(sa.Integer), sa.Column(sa.Integer, nullable=False, default=1)


class VersionedPurchase(Base):
    __table__ = Purchase.__table__
    __mapper_args__ = {"version_id_col": __table__.c.version}


class Wallet(Base):
    __tablename__ = "wallet"
    id = sa.Column(sa.Integer, primary_key=True)
    spent, settings = sa.Column(sa.Integer), sa.Column(sa.JSON)
    purchases = orm.relationship(Purchase, order_by=Purchase.id)
    rank = orm.query_expression()


class Refund(Base):
    __tablename__ = "refund"
    id = sa.Column(sa.Integer, primary_key=True)
    purchase_id = sa.Column(sa.Integer)  # A constraint would keep the fixtures from dropping its table.
    purchase = orm.relationship(Purchase, primaryjoin=orm.foreign(purchase_id) == Purchase.id)


WALLET = sa.select(Wallet)
EAGER = WALLET.options(orm.selectinload(Wallet.purchases))
PURCHASE = sa.select(Purchase).where(Purchase.id == 1)
VERSIONED = sa.select(VersionedPurchase).where(VersionedPurchase.id == 1)
NOT_FREE = Wallet.purchases.and_(Purchase.amount > 0)
FILTERED = WALLET.options(orm.selectinload(NOT_FREE))
OTHER_FILTERS = [
    *(WALLET.options(loader(NOT_FREE)) for loader in (orm.selectinload, orm.joinedload, orm.subqueryload)),
    FILTERED.with_for_update(),
    WALLET.join(NOT_FREE).options(orm.contains_eager(Wallet.purchases)),
    EAGER.options(orm.with_loader_criteria(Purchase, Purchase.amount > 0)),
]
BUY = "INSERT INTO purchase VALUES (3, 1, 9, 1)"
SPEND, EDIT = "UPDATE wallet SET spent = spent + 1", "UPDATE purchase SET amount = amount + 1, version = version + 1 WHERE id = 1"
IN_THE_BODY = ""
"""The operation makes the rival write at a point of its own."""
INVALID = "invalid"
OPERATIONS = []


def operation(plain, *, blocking=..., in_asyncio=..., query=WALLET, during=None, each=(None,)):
    """Registers the results: the plain one, and the fenced ones that differ. A rival writes `during` the transaction."""
    blocking = plain if blocking is ... else blocking
    fenced = blocking, blocking if in_asyncio is ... else in_asyncio

    def register(body):
        for argument in each:
            details = {"plain": plain, "fenced": fenced, "query": query, "during": during}
            OPERATIONS.append(SimpleNamespace(name=f"{body.__name__} {len(OPERATIONS)}", body=body, argument=argument, **details))

    return register


def amounts(wallet):
    return [each.amount for each in wallet.purchases]


def without_io(session, instance, name):
    return vars(instance)[name] if session.bind.dialect.is_async else getattr(instance, name)


def set_amount(session, purchase, amount):
    purchase.amount = amount
    session.flush()
    return amount


# The fenced run has the same result, or newer data.


@operation(0, blocking=1, during=SPEND, each=[
    lambda session: session.scalar(WALLET.with_for_update()),
    lambda session: session.scalar(EAGER.with_for_update()),
    lambda session: session.get(Wallet, 1, with_for_update=True),
    lambda session: session.query(orm.aliased(Wallet)).with_for_update().one(),
    lambda session: session.scalar(WALLET.from_statement(sa.text("SELECT * FROM wallet FOR UPDATE"))),
])
def row_lock(session, wallet, purchase, load):
    session.scalar(sa.select(sa.func.count(Wallet.id)))
    session.add(Purchase(id=3, amount=0))  # The query begins with an autoflush.
    return without_io(session, load(session), "spent")


@operation(5, blocking=6, during=SPEND)
def row_lock_after_an_update_statement(session, wallet, *_):
    session.execute(sa.update(Wallet).values(spent=Wallet.spent + 5))
    return session.scalar(WALLET.with_for_update()).spent


@operation(1, during=SPEND, query=WALLET.options(orm.defer(Wallet.spent)))
def row_lock_on_a_deferred_column(session, wallet, *_):
    return session.scalar(WALLET.with_for_update()).spent


@operation(1, during=SPEND, each=[
    lambda session, wallet: session.refresh(wallet, with_for_update=True),
    lambda session, wallet: session.get(Wallet, 1, populate_existing=True),
    lambda session, wallet: session.scalar(WALLET.execution_options(populate_existing=True)),
])
def explicit_refresh(session, wallet, purchase, refresh):
    refresh(session, wallet)
    return wallet.spent


@operation(11, during=EDIT, each=[
    lambda session: session.scalar(VERSIONED.with_for_update()),
    lambda session: session.get(VersionedPurchase, 1, with_for_update=True),
])
def row_lock_with_a_version(session, wallet, purchase, load):
    return set_amount(session, versioned := load(session), versioned.amount + 10)


@operation("refused", during=IN_THE_BODY, each=[
    VERSIONED,
    VERSIONED.with_for_update(),
    VERSIONED.options(orm.load_only(VersionedPurchase.version)).with_for_update(),
])
def version_of_a_read_in_the_block(session, wallet, purchase, query):
    amount = (versioned := session.scalar(VERSIONED)).amount + 10
    with session.bind.begin() as rival:
        rival.exec_driver_sql(EDIT)
    session.scalar(query)
    return set_amount(session, versioned, amount)


@operation([5], each=[orm.selectinload, orm.joinedload, orm.subqueryload])
def filtered_eager_load(session, wallet, purchase, loader):
    return amounts(session.scalars(WALLET.options(loader(NOT_FREE))).unique().one())


@operation([0, 5], in_asyncio=INVALID, query=EAGER, each=OTHER_FILTERS)
def filter_on_a_collection_that_the_block_has_read(session, wallet, purchase, query):
    purchases = without_io(session, wallet, "purchases")
    session.scalars(query).unique().one()
    assert wallet.purchases is purchases
    return amounts(wallet)


def row_lock_on_a_collection(session, wallet, purchase, query):
    return amounts(session.scalars(query.with_for_update(of=Wallet)).unique().one())[-1]


for query in (EAGER, FILTERED, EAGER.options(orm.with_loader_criteria(Purchase, lambda model: model.amount > 0))):
    operation(5, blocking=9, in_asyncio=INVALID, query=query, during=BUY, each=[query])(row_lock_on_a_collection)


@operation([[0, 5]])
def stream_with_an_eager_load(session, wallet, *_):
    return [amounts(each) for each in session.scalars(EAGER.execution_options(yield_per=10))]


@operation((7, {"early": 1, "late": 1}, [0, 5, 9]), each=[False, True])
def changes_around_a_query(session, wallet, purchase, autoflush):
    settings, purchases = wallet.settings, wallet.purchases
    wallet.spent, settings["early"] = 7, 1
    session.scalar(EAGER.with_for_update().execution_options(autoflush=autoflush))
    settings["late"] = 1
    orm.attributes.flag_modified(wallet, "settings")
    purchases.append(Purchase(id=3, amount=9))
    session.flush()
    session.expire_all()
    return wallet.spent, wallet.settings, amounts(wallet)


@operation(0, each=[PURCHASE, WALLET.options(orm.load_only(Wallet.settings)), WALLET.where(sa.false()), WALLET.where(sa.text("missing"))])
def attributes_that_a_query_does_not_return(session, wallet, purchase, query):
    with contextlib.suppress(sa.exc.DBAPIError), session.connection().begin_nested():
        session.scalar(query)
    return without_io(session, wallet, "spent")


@operation(11)
def savepoints(session, wallet, *_):
    wallet.spent += 1
    with contextlib.suppress(KeyError), session.begin_nested():
        session.scalar(WALLET.with_for_update()).spent += 100
        session.flush()
        raise KeyError
    with session.begin_nested():
        session.scalar(WALLET.with_for_update()).spent += 10
    return session.scalar(sa.select(Wallet.spent))


@operation(0)
def rollback_signal(session, wallet, *_):
    wallet.spent += 1
    session.flush()
    session.rollback()
    with session.bind.connect() as other:
        return other.scalar(sa.select(Wallet.spent))


@operation([0, 5])
def statement_that_changes_a_collection_that_the_block_has_read(session, wallet, *_):
    amounts(wallet)
    session.execute(sa.text(BUY))
    return amounts(session.scalar(EAGER))


# The exceptions.


@operation([0, 5], blocking=[5], in_asyncio=INVALID, query=EAGER, each=OTHER_FILTERS)
def filter_on_a_collection_that_was_loaded(session, wallet, purchase, query):
    return amounts(session.scalars(query).unique().one())


@operation([5], blocking=[0, 5], in_asyncio=INVALID, query=FILTERED, each=[
    EAGER,
    WALLET.options(orm.selectinload(Wallet.purchases.and_(Purchase.amount > -1))),
])
def wider_filter_on_a_collection_that_was_loaded(session, wallet, purchase, query):
    return amounts(session.scalar(query))


@operation([5], blocking=[0, 5], in_asyncio=INVALID, query=WALLET.join(NOT_FREE).options(orm.contains_eager(Wallet.purchases)))
def filter_from_before_the_claim(session, wallet, *_):
    return amounts(wallet)


@operation([5], in_asyncio=INVALID, query=WALLET.join(NOT_FREE).options(orm.contains_eager(Wallet.purchases)))
def repeated_filter_from_before_the_claim(session, *_):
    return amounts(session.scalars(WALLET.join(NOT_FREE).options(orm.contains_eager(Wallet.purchases))).unique().one())


@operation(3, blocking=None, in_asyncio=3, query=WALLET.options(orm.with_expression(Wallet.rank, sa.literal(3))))
def expression_from_before_the_claim(session, wallet, *_):
    session.scalar(WALLET)
    return wallet.rank


@operation(3, blocking=4, in_asyncio=3, query=WALLET.options(orm.with_expression(Wallet.rank, sa.literal(3))))
def another_expression(session, *_):
    return session.scalar(WALLET.options(orm.with_expression(Wallet.rank, sa.literal(4)))).rank


@operation(0, blocking=1, in_asyncio=0, during=f"{SPEND}; {EDIT}", each=[
    lambda session: session.get(Wallet, 1).spent,
    lambda session: session.scalars(WALLET.with_for_update().execution_options(yield_per=10)).all()[0].spent,
])
def reads_that_need_populate_existing(session, wallet, purchase, read):
    return read(session)


@operation(0, blocking=1, during=EDIT)
def a_query_refreshes_an_unversioned_object(session, wallet, purchase, _):
    return session.scalar(PURCHASE).amount


@pytest.fixture
def reset(engine, other):
    def reset():
        for statement in ("DELETE FROM purchase", "DELETE FROM wallet", "INSERT INTO wallet VALUES (1, 0, '{}')"):
            run(other, statement)
        run(other, "INSERT INTO purchase VALUES (1, 1, 0, 1), (2, 1, 5, 1)")

    Base.metadata.create_all(engine)
    reset()
    return reset


@pytest.mark.slow
@on_databases()
@pytest.mark.parametrize("is_async", [False, True])
def test_a_used_session_differs_only_as_the_manual_says(is_async, database, database_url, other, leases, reset):
    def write(statements):
        for statement in statements.split("; ") if statements else ():
            run(other, statement)

    def load(session, each):
        reset()
        return session.scalars(each.query).unique().one(), session.get(Purchase, 1)

    def work(session, each, loaded):
        write(each.during)
        return each.body(session, *loaded, each.argument)

    async def result(engine, each, is_fenced):
        try:
            if is_async:
                async with AsyncSession(engine) as session:
                    loaded = await session.run_sync(load, each)
                    async with fenced_transaction(session, leases[1]) if is_fenced else contextlib.nullcontext():
                        return await session.run_sync(work, each, loaded)
            with orm.Session(engine) as session:
                loaded = load(session, each)
                with fenced_transaction(session, leases[1]) if is_fenced else contextlib.nullcontext():
                    return work(session, each, loaded)
        except orm.exc.StaleDataError:
            return "refused"
        except InvalidArgumentError:
            return INVALID

    async def main():
        engine = (create_async_engine if is_async else sa.create_engine)(engine_url(database_url, is_async))
        try:
            return {each.name: [await result(engine, each, is_fenced) for is_fenced in (False, True)] for each in operations}
        finally:
            await engine.dispose() if is_async else engine.dispose()

    # SQLite admits no rival after the claim, and MySQL runs no second query during a stream.
    operations = [each for each in OPERATIONS if database != "sqlite" or each.during is None]
    operations = [each for each in operations if "mysql" not in database or "stream" not in each.name]
    assert asyncio.run(main()) == {each.name: [each.plain, each.fenced[is_async]] for each in operations}


@pytest.fixture
def in_session(database_url, reset):
    async def main(body):
        engine = create_async_engine(engine_url(database_url, True))
        try:
            async with AsyncSession(engine, expire_on_commit=False) as session:
                await body(session)
        finally:
            await engine.dispose()

    return lambda body: asyncio.run(main(body))


@on_databases("postgresql")
def test_a_row_lock_refreshes_after_each_claim_while_other_tasks_read(in_session, other, leases):
    async def body(session):
        wallet = await session.scalar(WALLET)
        for spent in (1, 2):
            await claim_fence_async(session, leases[1])
            run(other, SPEND)
            query = asyncio.create_task(session.scalar(WALLET.with_for_update()))
            while not query.done():
                assert wallet.spent <= spent
                await asyncio.sleep(0)
            assert query.result().spent == spent
            await session.commit()
            assert not session.sync_session.dispatch.do_orm_execute.listeners

    in_session(body)


@pytest.mark.parametrize("query", [EAGER, EAGER.with_for_update()], ids=["plain", "locking"])
@pytest.mark.parametrize(("change", "expected"), [("add", [0, 5, 9]), ("delete", [5])])
def test_a_query_leaves_a_collection_alone_once_the_block_has_written_to_its_table(change, expected, query, in_session, leases):
    async def body(session):
        async with fenced_transaction(session, leases[1]):
            wallet = await session.scalar(EAGER)
            if change == "add":
                session.add(purchase := Purchase(id=3, wallet_id=1, amount=9))
            else:
                await session.delete(purchase := wallet.purchases[0])
            await session.scalar(query)
            assert amounts(wallet) == [0, 5]
            (wallet.purchases.append if change == "add" else wallet.purchases.remove)(purchase)
            assert amounts(wallet) == expected
            await session.scalar(query.execution_options(populate_existing=True))
            assert amounts(wallet) == expected

    in_session(body)


def test_a_query_refreshes_a_reference_although_the_block_has_written_to_its_table(in_session, leases):
    query = sa.select(Refund).options(orm.selectinload(Refund.purchase))

    async def body(session):
        await session.execute(sa.text("INSERT INTO refund VALUES (1, 1)"))
        await session.commit()
        refund = await session.scalar(query)
        async with fenced_transaction(session, leases[1]):
            session.add(Purchase(id=3, wallet_id=1, amount=9))
            await session.flush()
            await session.execute(sa.text("UPDATE refund SET purchase_id = 2"))
            await session.scalar(query.with_for_update())
            assert (refund.purchase_id, refund.purchase.id) == (2, 2)

    in_session(body)


@on_databases("postgresql")
def test_update_returning_needs_populate_existing_as_in_a_plain_transaction(in_session, other, leases):
    async def body(session):
        wallet, update = await session.scalar(WALLET), sa.update(Wallet).values(settings={}).returning(Wallet)
        async with fenced_transaction(session, leases[1]):
            run(other, SPEND)
            assert (await session.scalar(update)).spent == 0
            await session.scalar(update.execution_options(populate_existing=True))
            assert wallet.spent == 1

    in_session(body)


class Money:
    """It has no `__eq__`."""

    def __init__(self, cents):
        self.cents = cents


class Price(sa.TypeDecorator):
    impl, cache_ok = sa.Integer, True

    def process_bind_param(self, value, dialect):
        return value.cents

    def process_result_value(self, value, dialect):
        return Money(value)


@on_databases()
@pytest.mark.parametrize(("kind", "key"), [(sa.Integer, int), (sa.String(9), "Key-{}".format), (sa.Uuid, lambda number: uuid.UUID(int=number))])
def test_a_query_refreshes_only_the_objects_and_columns_that_it_returns(kind, key, engine, in_session, leases, monkeypatch):
    class Entry(orm.declarative_base()):
        __tablename__ = "ledger"
        id, price, note = sa.Column(kind, primary_key=True), sa.Column(Price), sa.Column(sa.Text)

    async def body(session):
        session.add_all(entries := [Entry(id=key(number), price=Money(0), note="") for number in range(1, 20)])
        await session.commit()
        async with fenced_transaction(session, leases[1]):
            await session.execute(Entry.__table__.update().values(price=Money(1)))
            sa.event.listen(Entry, "refresh", lambda _, __, names: refreshed.extend(names))
            monkeypatch.setattr(_sqlalchemy_refresh, "_equals", lambda state, *more: compared.add(state) or equals(state, *more))
            await session.scalar(sa.select(Entry).where(Entry.id == key(1)).options(orm.load_only(Entry.price)).with_for_update())
            assert (entries[0].price.cents, refreshed, len(compared)) == (1, ["price"], 1)

    refreshed, compared, equals = [], set(), _sqlalchemy_refresh._equals
    Entry.metadata.create_all(engine)
    in_session(body)


def test_a_block_keeps_no_object_in_its_session(in_session, leases):
    async def body(session):
        reference = weakref.ref(wallet := await session.scalar(WALLET))
        async with fenced_transaction(session, leases[1]):
            del wallet
            gc.collect()
            assert reference() is None

    in_session(body)


def test_the_claim_drops_a_change_in_place_that_the_session_does_not_know_of(engine, reset, leases):
    with orm.Session(engine) as session:
        (wallet := session.scalar(WALLET)).settings["dark"] = True
        with fenced_transaction(session, leases[1]):
            assert wallet.settings == {}


@pytest.mark.parametrize("begins", [False, True])
def test_a_change_that_was_flushed_before_the_first_claim_is_refused(begins, engine, other, leases, reset):
    def spend(is_covered):
        with orm.Session(engine) as session, session.begin() if begins else contextlib.nullcontext():
            if is_covered:
                claim_fence(session, leases[1])
            session.scalar(WALLET).spent += 1
            (wallet := session.scalar(WALLET)).purchases.append(Purchase(amount=1))
            wallet.spent += 1
            session.flush()
            with fenced_transaction(session, leases[1]):
                pass

    spend(is_covered=True)
    with pytest.raises(InvalidArgumentError, match="flushed a change to a Wallet"):
        spend(is_covered=False)
    assert run(other, "SELECT spent FROM wallet") == [2]


def test_rows_that_the_transaction_has_created_are_not_refused(engine, other, leases, reset):
    with orm.Session(engine) as session:
        session.add(purchase := VersionedPurchase(id=3, amount=1))
        session.flush()
        set_amount(session, purchase, 2)
        with fenced_transaction(session, leases[1]):
            purchase.amount += 1
    assert run(other, "SELECT amount FROM purchase WHERE id = 3") == [3]


def test_a_versioned_object_from_before_the_claim_is_refused_until_it_expires(engine, other, leases, reset):
    with orm.Session(engine) as session:
        purchase = session.scalar(VERSIONED)
        with pytest.raises(InvalidArgumentError, match="VersionedPurchase, whose version check"), fenced_transaction(session, leases[1]):
            purchase.amount = 10
        session.commit()
        with fenced_transaction(session, leases[1]):
            purchase.amount += 1
    assert run(other, "SELECT amount FROM purchase WHERE id = 1") == [1]


def test_a_claim_on_the_connection_of_a_used_session_is_refused(engine, leases, reset):
    with orm.Session(engine) as unrelated, orm.Session(engine) as session:
        kept = [unrelated.scalar(WALLET)]
        for _ in range(2):
            claim_fence(session.connection(), leases[1])
            kept.append(wallet := session.scalar(WALLET))
        session.commit()
        session.refresh(wallet)
        with pytest.raises(InvalidArgumentError, match="has loaded a Wallet.*pass the session"):
            claim_fence(session.connection(), leases[1])


@pytest.mark.parametrize("query", [EAGER, WALLET.join(NOT_FREE).options(orm.contains_eager(Wallet.purchases))])
def test_an_async_sessions_loaded_collection_is_refused_and_kept(query, in_session, leases):
    async def body(session):
        wallet = (await session.scalars(query)).unique().one()
        before = amounts(wallet)
        with pytest.raises(InvalidArgumentError, match=r"the collection Wallet\.purchases.*expunge_all"):
            await claim_fence_async(session, leases[1])
        assert amounts(wallet) == before
        await session.commit()
        session.expunge_all()
        async with fenced_transaction(session, leases[1]):
            assert amounts(await session.scalar(EAGER)) == [0, 5]

    in_session(body)


def test_a_blocking_sessions_collection_is_read_again(engine, other, leases, reset):
    with orm.Session(engine, expire_on_commit=False) as session:
        wallet = session.scalar(EAGER)
        session.commit()
        run(other, BUY)
        with fenced_transaction(session, leases[1]):
            assert amounts(wallet) == [0, 5, 9]
