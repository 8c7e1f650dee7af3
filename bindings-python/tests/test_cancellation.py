"""A lost lease ends its asyncio block, spares the clean-up, and arrives as LockLostError. This runs on every supported Python."""
# mypy: ignore-errors

import asyncio
import contextlib
import random

import anyio
import pytest
import redis.asyncio
import uvloop

from quorlock import AsyncClient, LockLostError, current_lease
from quorlock._blocks import _cancellation, _helper_tasks

HANG_LIMIT = 30


@pytest.fixture(params=[asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def run(request, url, monkeypatch):
    monkeypatch.setattr(_cancellation, "_GRACE", 0.004)
    monkeypatch.setattr(_cancellation, "INTERVAL", 0.002)

    async def main(body):
        failures = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
        async with AsyncClient(url, server_timeout=5) as client:
            task = asyncio.create_task(body(client))
            await asyncio.wait([task], timeout=HANG_LIMIT)
            assert task.done(), "the block still runs"
            task.result()
        assert not failures

    with asyncio.Runner(loop_factory=request.param) as runner:
        yield lambda body: runner.run(main(body))


@pytest.fixture
def endless_grace(run, monkeypatch):
    """No cancellation is repeated before the test times out."""
    monkeypatch.setattr(_cancellation, "_GRACE", 2 * HANG_LIMIT)


async def lose(client, lease):
    await client.break_lock(lease.name)
    with pytest.raises(LockLostError):
        await lease.confirm()


async def forever():
    await asyncio.sleep(2 * HANG_LIMIT)


async def several_checks():
    for _ in range(8):
        await asyncio.sleep(2 * _cancellation.INTERVAL)


async def start(client, work):
    """Run `work` in a block of a new task, and return the task and the lease."""
    entered = asyncio.Future()

    async def block():
        async with client.lock("a") as lease:
            entered.set_result(lease)
            await work()

    task = asyncio.create_task(block())
    lease = await entered
    for _ in range(20):
        await asyncio.sleep(0)
    return task, lease


async def ends_as_lost(client, work):
    task, lease = await start(client, work)
    await lose(client, lease)
    with pytest.raises(LockLostError):
        await task
    return task


async def fail():
    raise ValueError


async def fail_a_task_group():
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
    except* ValueError:
        pass


# The ways in which a block can run its work.


async def directly(work):
    await work()


async def in_a_task(work):
    await asyncio.create_task(work())


async def in_gather(work):
    await asyncio.gather(work(), forever())


async def in_gather_of_all(work):
    await asyncio.gather(work(), forever(), return_exceptions=True)


async def in_wait_for(work):
    await asyncio.wait_for(work(), 600)


async def in_a_task_group(work):
    async with asyncio.TaskGroup() as group:
        group.create_task(work())


async def in_gather_in_a_busy_task_group(work):
    async with asyncio.TaskGroup() as group:
        group.create_task(in_gather(work))
        await forever()


async def in_a_task_that_the_clean_up_stops(work):
    task = asyncio.create_task(work())
    try:
        await forever()
    finally:
        task.cancel()
        await asyncio.wait([task])


async def in_a_task_that_the_clean_up_only_cancels(work):
    task = asyncio.create_task(work())
    try:
        await asyncio.wait([task])
    finally:
        task.cancel()


async def in_anyio_scopes(work):
    async with anyio.create_task_group() as group:
        group.start_soon(forever)
        with anyio.move_on_after(600):
            await work()


async def in_a_generator(work):
    async def rows():
        yield await work()

    await anext(rows(), None)


async def in_an_awaitable(work):
    class Request:
        def __await__(self):
            return work().__await__()

    await Request()


async def after_a_failed_task_group(work):
    await fail_a_task_group()
    await work()


async def in_the_handler_of_a_timeout(work):
    try:
        async with asyncio.timeout(0):
            await forever()
    except TimeoutError:
        await after_a_failed_task_group(work)


async def in_the_handler_of_a_task_group(work):
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
            await forever()
    except ExceptionGroup:
        await after_a_failed_task_group(work)


async def in_the_handler_of_an_anyio_timeout(work):
    try:
        with anyio.fail_after(0):
            await forever()
    except TimeoutError:
        await after_a_failed_task_group(work)


async def in_the_handler_of_a_cancelled_child(work):
    child = asyncio.create_task(forever())
    child.cancel()
    try:
        await child
    except asyncio.CancelledError:
        await work()


WAYS = [
    directly, in_a_task, in_gather, in_gather_of_all, in_wait_for, in_a_task_group, in_gather_in_a_busy_task_group,
    in_a_task_that_the_clean_up_stops, in_anyio_scopes, in_a_generator, in_an_awaitable, after_a_failed_task_group,
    in_the_handler_of_a_timeout, in_the_handler_of_a_task_group, in_the_handler_of_an_anyio_timeout, in_the_handler_of_a_cancelled_child,
    in_a_task_that_the_clean_up_only_cancels,
]


@pytest.mark.parametrize("way", WAYS)
def test_swallowed_cancellations_are_repeated_and_the_clean_up_completes(run, way):
    async def body(client):
        cleaned = asyncio.Event()

        async def work():
            for _ in range(3):
                try:
                    await forever()
                except asyncio.CancelledError as error:
                    _retained = error
            try:
                await forever()
            finally:
                await several_checks()
                cleaned.set()

        await ends_as_lost(client, lambda: way(work))
        await cleaned.wait()

    run(body)


@pytest.mark.parametrize("way", WAYS)
def test_a_cancellation_from_outside_wins_before_and_after_the_loss(run, way):
    async def body(client):
        for outside_first in (True, False):
            await trial(client, outside_first)

    async def trial(client, outside_first):
        cleaning, proceed = asyncio.Event(), asyncio.Event()

        async def work():
            try:
                await forever()
            finally:
                cleaning.set()
                await proceed.wait()

        async def block():
            try:
                await way(work)
            finally:
                await proceed.wait()

        task, lease = await start(client, block)
        if outside_first:
            task.cancel()
        await lose(client, lease)
        await cleaning.wait()
        await several_checks()
        if not outside_first:
            task.cancel()
        proceed.set()
        await asyncio.wait([task])
        assert task.cancelled()

    run(body)


@pytest.mark.parametrize("way", [directly, in_a_task, in_gather, in_wait_for, in_a_task_group, in_a_task_that_the_clean_up_stops])
@pytest.mark.parametrize("wait", [directly, in_wait_for])
def test_a_finally_behind_an_except_clause_gets_the_grace_period(run, endless_grace, way, wait):
    async def body(client):
        cleaned = asyncio.Event()

        async def work():
            try:
                await wait(forever)
            except asyncio.CancelledError:
                pass
            finally:
                await several_checks()
                await in_wait_for(several_checks)
                cleaned.set()

        await ends_as_lost(client, lambda: way(work))
        await cleaned.wait()

    run(body)


async def busy_with_wait_for():
    while True:
        await asyncio.wait_for(asyncio.sleep(0), 600)
        # A fixed rhythm could make it swallow either every cancellation or none.
        for _ in range(random.randrange(2)):
            await asyncio.sleep(0)


async def beside_a_busy_parent(work):
    async with asyncio.TaskGroup() as group:
        # In each turn of the event loop, the child runs right after its parent.
        asyncio.get_running_loop().call_later(0, group.create_task, work())
        while True:
            await asyncio.sleep(0)


@pytest.mark.parametrize("way", [*WAYS[:8], in_a_task_that_the_clean_up_only_cancels, beside_a_busy_parent])
def test_the_first_cancellation_ends_a_loop_around_wait_for(run, endless_grace, way):
    async def body(client):
        ended = asyncio.Semaphore(0)

        async def work():
            try:
                await busy_with_wait_for()
            finally:
                ended.release()

        for _ in range(10):
            await ends_as_lost(client, lambda: way(work))
            await ended.acquire()

    run(body)


@pytest.mark.parametrize("way", [directly, in_a_task, in_gather, in_wait_for, in_a_task_group])
def test_a_consumer_whose_queue_is_never_empty_ends_and_cleans_up(run, endless_grace, way):
    async def body(client):
        backlog, cleaned = asyncio.Queue(), asyncio.Event()

        async def work():
            try:
                while "closed" not in repr(client):
                    backlog.put_nowait(1)
                    await asyncio.wait_for(backlog.get(), 600)
                    await asyncio.sleep(0)  # `wait_for` does not suspend unless its call does.
            finally:
                await in_wait_for(several_checks)
                cleaned.set()

        await ends_as_lost(client, lambda: way(work))
        await cleaned.wait()

    run(body)


def test_a_stale_count_and_a_handler_do_not_withhold_the_first_cancellation(run):
    async def work():
        asyncio.current_task().cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        await in_the_handler_of_a_cancelled_child(forever)

    async def body(client):
        task, lease = await start(client, work)
        await lose(client, lease)
        await asyncio.wait([task])
        assert task.cancelled()

    run(body)


async def in_the_handler_of_a_timeout_with_two_cancellations(work):
    try:
        async with asyncio.timeout(0):
            heartbeat = asyncio.create_task(forever())
            try:
                await forever()
            finally:
                heartbeat.cancel()
                await heartbeat
    except TimeoutError:
        await work()


async def in_the_handler_of_a_translated_cancellation(work):
    try:
        await in_the_handler_of_a_cancelled_child(fail)
    except ValueError:
        await work()


@pytest.mark.parametrize("place", [directly, in_a_task, in_a_task_group, in_a_task_that_the_clean_up_only_cancels])
@pytest.mark.parametrize(
    "way",
    [
        in_the_handler_of_a_timeout, in_the_handler_of_an_anyio_timeout, in_the_handler_of_a_task_group, in_the_handler_of_a_cancelled_child,
        in_the_handler_of_a_timeout_with_two_cancellations, in_the_handler_of_a_translated_cancellation,
    ],
)
def test_a_fallback_that_begins_after_a_swallowed_cancellation_is_work(run, way, place):
    async def body(client):
        ended = asyncio.Event()

        async def work():
            with contextlib.suppress(asyncio.CancelledError):
                await forever()
            try:
                await way(forever)
            finally:
                ended.set()

        await ends_as_lost(client, lambda: place(work))
        await ended.wait()

    run(body)


def test_a_fallback_that_swallows_the_repeated_cancellation_is_still_work(run):
    async def swallow_and(work):
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        await work()

    run(lambda client: ends_as_lost(client, lambda: swallow_and(lambda: in_the_handler_of_a_cancelled_child(lambda: swallow_and(forever)))))


def test_the_handler_of_a_task_group_that_swallows_the_cancellation_is_work(run):
    async def work():
        try:
            async with asyncio.TaskGroup() as group:
                try:
                    await forever()
                finally:
                    group.create_task(fail())
                    await asyncio.sleep(0)
        except ExceptionGroup:
            # The group itself cancels its parent once more.
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
            await forever()

    run(lambda client: ends_as_lost(client, work))


async def time_out():
    async with asyncio.timeout(0):
        await forever()


async def time_out_in_a_task_group():
    async with asyncio.timeout(0), asyncio.TaskGroup() as group:
        group.create_task(forever())
        await forever()


async def time_out_like_httpx():
    try:
        with anyio.fail_after(0):
            await forever()
    except TimeoutError as error:
        timeout = error
    await asyncio.sleep(0)
    try:
        raise ConnectionError from timeout
    except ConnectionError as error:
        error.__context__ = None
        raise


@pytest.mark.parametrize("way", [directly, in_gather, in_wait_for, in_a_task_group])
@pytest.mark.parametrize("flush", [time_out, time_out_in_a_task_group, time_out_like_httpx])
def test_a_clean_up_that_handles_its_own_timeout_is_not_interrupted(run, way, flush):
    async def body(client):
        spooled = asyncio.Event()

        async def work():
            try:
                await forever()
            finally:
                try:
                    await flush()
                except (TimeoutError, ConnectionError):
                    await several_checks()
                    spooled.set()

        await ends_as_lost(client, lambda: way(work))
        await spooled.wait()

    run(body)


@pytest.mark.parametrize("outside", [False, True])
def test_task_groups_that_fail_in_the_clean_up_are_no_cancellation_from_outside(run, outside):
    async def work():
        try:
            await forever()
        finally:
            for _ in range(2):
                # The group itself cancels its parent once more.
                with contextlib.suppress(asyncio.CancelledError):
                    await fail_a_task_group()
                    if outside:
                        asyncio.current_task().cancel()
                    await asyncio.sleep(0)

    async def body(client):
        task, lease = await start(client, work)
        await lose(client, lease)
        with pytest.raises(asyncio.CancelledError if outside else LockLostError):
            await task

    run(body)


@pytest.mark.parametrize("also_fails", [False, True])
def test_a_group_of_nothing_but_the_loss_arrives_as_the_loss(run, also_fails):
    async def part(fails):
        try:
            await forever()
        finally:
            if fails:
                raise ValueError
            current_lease().ensure_held()

    async def work():
        async with asyncio.TaskGroup() as group:
            group.create_task(in_a_task_group(lambda: part(False)))
            group.create_task(part(also_fails))

    async def body(client):
        task, lease = await start(client, work)
        await lose(client, lease)
        with pytest.raises(ExceptionGroup if also_fails else LockLostError):
            await task

    run(body)


def test_a_blocking_block_unwraps_a_group_of_its_loss_too(client):
    async def confirm():
        lease.confirm()

    with pytest.raises(LockLostError), client.lock("a") as lease:
        client.break_lock("a")
        asyncio.run(in_a_task_group(confirm))


@pytest.mark.parametrize("way", [in_gather_of_all, in_a_task_group])
def test_a_child_that_loses_its_own_lease_too_cleans_up_once(run, way):
    async def body(client):
        entered, cleaned = asyncio.Event(), []

        async def child():
            async with client.lock("b") as inner:
                try:
                    entered.set()
                    await forever()
                finally:
                    await lose(client, inner)
                    await several_checks()
                    cleaned.append(True)

        task, lease = await start(client, lambda: way(child))
        await entered.wait()
        await lose(client, lease)
        with pytest.raises(LockLostError):
            await task
        assert cleaned

    run(body)


# The places in which a block can clean up.


async def except_star(clean):
    try:
        await forever()
    except* asyncio.CancelledError:
        await clean()
        raise


async def exit_stack(clean):
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(clean)
        await forever()


async def context_manager(clean):
    @contextlib.asynccontextmanager
    async def session():
        try:
            yield
        finally:
            await clean()

    async with session():
        await forever()


async def shielded_task(clean):
    try:
        await forever()
    finally:
        await asyncio.shield(clean())


async def shielded_anyio_child(clean):
    async def child():
        try:
            await forever()
        finally:
            with anyio.CancelScope(shield=True):
                await clean()

    async with anyio.create_task_group() as group:
        group.start_soon(child)


async def nested_handler(clean):
    try:
        await forever()
    finally:
        try:
            await asyncio.wait_for(forever(), 0.001)
        except TimeoutError:
            await clean()


async def translated_error(clean):
    async def driver():
        try:
            await forever()
        except asyncio.CancelledError:
            raise ConnectionError from None

    try:
        await in_a_task_group(driver)
    except* ConnectionError:
        # The group itself cancels its parent once more.
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
        await clean()


async def after_ensure_held(clean):
    with contextlib.suppress(asyncio.CancelledError):
        await forever()
    try:
        current_lease().ensure_held()
    finally:
        await clean()


@pytest.mark.parametrize(
    "place", [except_star, exit_stack, context_manager, shielded_task, shielded_anyio_child, nested_handler, translated_error, after_ensure_held]
)
def test_clean_up_is_not_interrupted(run, place):
    cleaned = []

    async def clean():
        await several_checks()
        cleaned.append(True)

    async def body(client):
        task = await ends_as_lost(client, lambda: place(clean))
        assert cleaned and task.cancelling() == 0

    run(body)


def test_a_retry_loop_that_waits_only_in_its_handler_ends(run):
    async def work():
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        while True:
            try:
                current_lease().ensure_held()
            except LockLostError:
                await several_checks()

    run(lambda client: ends_as_lost(client, work))


@pytest.mark.parametrize("way", [directly, in_a_task_group])
def test_a_retry_loop_that_catches_everything_and_backs_off_ends(run, way):
    async def work():
        for _ in range(50):
            try:
                await forever()
            except asyncio.CancelledError:
                await several_checks()
        raise AssertionError("the loop went on")

    run(lambda client: ends_as_lost(client, lambda: way(work)))


def test_a_loss_during_the_clean_up_of_a_timeout_arrives_despite_a_stale_count(run):
    async def work():
        async with asyncio.timeout(0):
            try:
                await forever()
            finally:
                await forever()

    run(lambda client: ends_as_lost(client, lambda: after_a_failed_task_group(work)))


def test_shielded_and_background_tasks_continue(run):
    async def body(client):
        tasks = []

        async def work():
            tasks.extend(asyncio.create_task(forever()) for _ in range(2))
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.shield(tasks[0])
            await asyncio.wait(tasks)

        task = await ends_as_lost(client, work)
        await several_checks()
        assert [each.cancelling() for each in (task, *tasks)] == [0, 0, 0]

    run(body)


@pytest.mark.parametrize("order", ["ab", "ba"])
def test_nested_blocks_that_are_both_lost_clean_up_once(run, order):
    async def body(client):
        leases, cleaned, entered, proceed = {}, [], asyncio.Event(), asyncio.Event()

        async def work():
            try:
                async with client.lock("b") as leases["b"]:
                    try:
                        entered.set()
                        await forever()
                    finally:
                        await proceed.wait()
                        cleaned.append("b")
            finally:
                await several_checks()
                cleaned.append("a")

        task, leases["a"] = await start(client, work)
        await entered.wait()
        for name in order:
            await lose(client, leases[name])
            await several_checks()
        proceed.set()
        with pytest.raises(LockLostError) as lost:
            await task
        assert (lost.value.name, cleaned, task.cancelling()) == ("a", ["b", "a"], 0)

    run(body)


def test_a_block_inside_a_clean_up_is_cancelled_by_its_own_loss(run):
    async def body(client):
        cleaned = []

        async def work():
            try:
                await forever()
            finally:
                with pytest.raises(LockLostError):
                    async with client.lock("b") as inner:
                        losing = asyncio.create_task(lose(client, inner))
                        with contextlib.suppress(asyncio.CancelledError):
                            await forever()
                        await forever()
                await losing
                await several_checks()
                cleaned.append(True)

        await ends_as_lost(client, work)
        assert cleaned

    run(body)


def test_a_block_that_releases_in_its_clean_up_still_reports_the_loss(run):
    async def work():
        try:
            await forever()
        finally:
            with contextlib.suppress(LockLostError):
                await current_lease().release()

    run(lambda client: ends_as_lost(client, work))


# uvloop does not list its generators, so there the task that entered the block is cancelled wherever it is.
@pytest.mark.parametrize("run", [asyncio.new_event_loop], indirect=True)
@pytest.mark.parametrize("step", [anext, lambda rows: asyncio.ensure_future(anext(rows))], ids=["one task", "a task for each step"])
def test_a_block_in_a_generator_is_cancelled_again_only_inside_the_generator(run, step):
    async def body(client):
        async def rows():
            async with client.lock("a") as lease:
                with contextlib.suppress(asyncio.CancelledError):
                    await lose(client, lease)
                    await forever()
                while True:
                    yield
                    await asyncio.sleep(0 if step is anext else 0.01)

        generator = rows()
        with pytest.raises(LockLostError):
            while True:
                await step(generator)
                await several_checks()
        await several_checks()
        assert asyncio.current_task().cancelling() == 0

    run(body)


def test_a_block_that_does_not_end_is_logged(run, monkeypatch, caplog):
    monkeypatch.setattr(_cancellation, "_OVERDUE", 0.01)

    async def work():
        try:
            await forever()
        finally:
            await several_checks()

    run(lambda client: ends_as_lost(client, work))
    assert caplog.text.count("after its lease on 'a' was lost") == 1


@pytest.mark.parametrize("way", [directly, in_a_task_group, after_a_failed_task_group])
def test_a_leader_that_uses_redis_py_campaigns_again_after_each_loss(run, endless_grace, url, way):
    async def body(client):
        terms, fences = asyncio.Queue(), []

        async def work():
            terms.put_nowait(current_lease())
            while True:
                await data.lpop("outbox")

        async def lead(term):
            fences.append(term.fence)
            return "done" if len(fences) > 4 else await way(work)

        async with redis.asyncio.from_url(url, socket_timeout=HANG_LIMIT) as data:
            leader = asyncio.create_task(client.election("a").run(lead))
            for _ in range(4):
                term = await terms.get()
                await several_checks()
                await lose(client, term)
            assert await leader == "done"

    run(body)


@contextlib.asynccontextmanager
async def wrapped(lock):
    async with lock as lease:
        yield lease


@pytest.mark.parametrize("wrap", [lambda lock: lock, wrapped], ids=["plain", "wrapped"])
@pytest.mark.parametrize("lost", ["a", "b", "ab"])
def test_a_stack_whose_locks_were_entered_by_helper_tasks_is_cancelled(run, caplog, wrap, lost):
    async def body(client):
        entered, cleaned = asyncio.Future(), []

        async def block():
            async with contextlib.AsyncExitStack() as stack:
                entered.set_result(await asyncio.gather(*(stack.enter_async_context(wrap(client.lock(name))) for name in "ab")))
                try:
                    await forever()
                finally:
                    await proceed.wait()
                    await several_checks()
                    cleaned.append(True)

        proceed, task = asyncio.Event(), asyncio.create_task(block())
        for lease in await entered:
            if lease.name in lost:
                await lose(client, lease)
        proceed.set()
        with pytest.raises(LockLostError):
            await task
        assert cleaned and task.cancelling() == 0 and await client.names() == []

    run(body)
    assert "cannot cancel" not in caplog.text


def test_a_block_that_outlives_its_task_is_logged_once_before_any_loss(run, caplog):
    async def body(client):
        async def enter():
            await lock.__aenter__()

        _helper_tasks._warned.clear()
        lock = client.lock("a")
        for _ in range(2):
            await asyncio.create_task(enter())
            await asyncio.sleep(0)
            assert caplog.text.count("cannot cancel the block of 'a'") == 1
            await lock.__aexit__(None, None, None)

    run(body)


def test_the_loss_of_a_stack_that_no_task_is_in_is_logged_and_cancels_nobody(run, caplog):
    async def body(client):
        stack = contextlib.AsyncExitStack()
        await lose(client, await asyncio.create_task(stack.enter_async_context(client.lock("a"))))
        while "cannot cancel the block of 'a'" not in caplog.text:
            await several_checks()
        with pytest.raises(LockLostError):
            await stack.aclose()
        assert asyncio.current_task().cancelling() == 0

    run(body)


@pytest.mark.parametrize("catches", [True, False])
def test_a_leader_whose_clean_up_times_out_campaigns_again_only_if_it_catches_that(run, catches):
    async def body(client):
        terms = asyncio.Queue()

        async def lead(term):
            if started:
                return "done"
            started.append(True)
            try:
                terms.put_nowait(term)
                await forever()
            finally:
                with contextlib.suppress(TimeoutError if catches else ()):
                    await time_out()

        started, leader = [], asyncio.create_task(client.election("a").run(lead))
        await lose(client, await terms.get())
        with contextlib.nullcontext() if catches else pytest.raises(TimeoutError):
            assert await leader == "done"

    run(body)


def test_a_loss_after_a_swallowed_cancellation_from_outside_arrives_as_the_loss(run):
    async def work():
        asyncio.current_task().cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        await forever()

    run(lambda client: ends_as_lost(client, work))


def test_the_loss_of_a_lock_in_a_task_group_child_stays_in_its_group(run):
    async def body(client):
        async def child():
            async with client.lock("b") as lease:
                await lose(client, lease)
                await forever()

        with pytest.raises(ExceptionGroup) as group:
            async with client.lock("a"):
                await in_a_task_group(child)
        assert [(type(each), each.name) for each in group.value.exceptions] == [(LockLostError, "b")]

    run(body)
