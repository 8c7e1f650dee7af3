"""The events. Each begins while one instance works under the lock. Except in `overrun`, another stands by."""

import signal
import time

from .bank import deposit
from .builds import TTL
from .deployment import NESTED_LOCK, RIVALS
from .hosts import Request, Server
from .judge import CRASH, HANG, LOCK_LEFT, NO_EXIT, OVERLAP, WORK_DROPPED, require

STEPS = 20
"""How many steps the work takes after an event. That gives a second holder the time to show in the journal."""

REACTION_MS = 1000
"""How long after its deadline the work may take to stop. That covers the step that is under way, on a loaded machine."""

PROMPTLY = 12
"""Seconds for a handoff and an exit. Enough for a loaded machine, and well below the pages' drain of 20 s."""


def burst(deployment):
    holder, _ = deployment.holder_and_standby()
    holder.calls += [holder.call() for _ in range(holder.burst)]
    rivals = [] if holder.burst else [deployment.rival(wait=1 if holder.leads else None) for _ in range(RIVALS)]
    deployment.until(deployment.steps(2 * STEPS), HANG, "the holder goes on")
    deployment.finish_work()
    deployment.until_served(rivals)
    deployment.settle(must_succeed=True)


def disconnect(deployment):
    holder, standby = deployment.holder_and_standby()
    if isinstance(holder, Server):
        standby.calls += [standby.call() for _ in range(5)]
        if deployment.recipe.waits:
            deployment.until(lambda: deployment.inspect().waiters > 1, HANG, "more callers wait")
        else:
            deployment.until(lambda: all(request.statuses for request in standby.calls), HANG, "more callers are refused")
        for request in standby.calls + holder.calls:
            request.disconnect()
    else:
        deployment.until_served([deployment.rival(wait=0.2) for _ in range(5)])
        for instance in deployment.instances:
            deployment.bed.ask("proxy-set", instance.name, "cut")
    # The work may end with its caller. If it goes on, it must keep this rival out.
    deployment.until_served([deployment.rival(wait=1)])
    deployment.settle()
    if deployment.bank:
        disconnect_during_statement(deployment)


def disconnect_during_statement(deployment):
    """A statement outlives the handler that sent it, and must not undo the next holder's deposit."""
    bank, (first, second) = deployment.bank, deployment.instances
    before = bank.balance()
    with bank.slow_update():
        abandoned = Request(first.port, deposit(1))
        deployment.until(bank.blocked_statements, HANG, "the slow statement runs")
        abandoned.disconnect()
        following = Request(second.port, deposit(100))
        deployment.until(lambda: following.succeeded() is not None or bank.blocked_statements() > 1, HANG, "the next holder reaches the database")
    second.calls.append(following)
    deployment.settle(must_succeed=True)
    deployment.until(bank.is_idle, HANG, "the slow statement ends")
    added = bank.balance() - before
    require(added in (100, 101), OVERLAP, f"a confirmed deposit of 100 and an abandoned one of 1 have added {added}")


def lost_lease(deployment):
    holder, standby = deployment.holder_and_standby()
    deployment.bed.ask("proxy-set", holder.name, "refuse")
    assert deployment.bed.cmd(0, "PEXPIRE", deployment.key, deployment.bed.cmd(0, "PTTL", deployment.key) + REACTION_MS)
    deployment.until_working([standby], "the standby takes over", STEPS)
    deployment.bed.ask("proxy-set", holder.name, "accept")
    deployment.settle()


def outage(deployment):
    deployment.holder_and_standby()
    fence = deployment.journal.read()[-1].fence
    deployment.bed.ask("kill", 0)
    deployment.watch(2 * TTL)
    deployment.bed.ask("start", 0)

    def has_resumed():
        deployment.until_working(deployment.instances, "the work resumes", STEPS)
        return deployment.journal.read()[-1].fence > fence

    deployment.until(has_resumed, OVERLAP, "the work has a new lease")
    deployment.settle()


def stop(deployment, number=signal.SIGTERM):
    holder, standby = deployment.holder_and_standby()
    work, drain = deployment.journal.read()[-1], deployment.recipe.drain
    has_expired = deployment.watch_expiry()
    standby.signal(number)
    deployment.until(standby.has_exited, NO_EXIT, "the standby exits")

    waiting = None
    if drain and drain.rejects_waiters:
        waiting = Request(holder.port, deployment.recipe.target, repeats_after=())
        deployment.until(lambda: deployment.inspect().waiters, HANG, "a second caller waits")
    successor = deployment.successor(behind=waiting)
    deployment.until(deployment.steps(5), HANG, "the holder goes on")
    begin_shutdown(deployment, holder, number)
    if holder.finishes_work:
        steps = deployment.steps(3 * STEPS)
        deployment.until(lambda: steps() or holder.has_exited() or successor.done(), HANG, "the holder drains")
        deployment.nest.touch()
        deployment.finish_work()
    hand_off(deployment, holder, successor, has_expired)

    if holder.finishes_work:
        require(work._replace(what="done") in deployment.journal.read(), WORK_DROPPED, "the signal has ended the work")
        if holder.calls:
            deployment.until(lambda: any(call.succeeded() for call in holder.calls), WORK_DROPPED, "the caller has its result")
        if deployment.recipe.scheduled:
            success = deployment.client.job_record(deployment.recipe.lock).last_success
            require(success and success.fence >= work.fence, WORK_DROPPED, "the success was not recorded")
    for instance in deployment.instances:
        status = instance.programs[-1].process.returncode
        require(status in (0, -number, 128 + number), CRASH, f"instance {instance.name} has exited with {status}")
    if drain:
        require_phases(deployment, work, "step", "nested", "done", "next")
        require(not deployment.client.inspect(NESTED_LOCK).held, LOCK_LEFT, "the nested lock is still held")
        status = holder.programs[-1].process.returncode
        require(status == 0, CRASH, f"the holder has exited with {status}")
        if isinstance(holder, Server):
            bodies = [body for call in holder.calls for body in call.bodies]
            require(any("fence" in body and str(work.fence) in body for body in bodies), WORK_DROPPED, f"the caller got {bodies}")
    if waiting:
        deployment.until(lambda: not waiting.is_alive(), HANG, "the second caller has an answer")
        require(waiting.statuses == [503], WORK_DROPPED, f"the second caller got {waiting.statuses}")


def sigint(deployment):
    stop(deployment, signal.SIGINT)


def overrun(deployment):
    """The work outlasts the drain. This needs one instance of `Recipe.with_short_drain`."""
    holder = deployment.until_working(deployment.instances, "an instance works")
    work, has_expired = deployment.journal.read()[-1], deployment.watch_expiry()
    successor = deployment.successor()
    begin_shutdown(deployment, holder, signal.SIGTERM)
    deployment.recipe.drain.outcome(deployment, holder, work, successor, has_expired)


def keeps_its_lock(deployment, holder, work, successor, has_expired):
    """The work loses its lease, but the lock stays taken until the work ends."""
    deployment.until(lambda: "lost" in deployment.journal.phases(work) or holder.has_exited(), HANG, "the lease is lost")
    steps = deployment.steps(3 * STEPS)
    deployment.until(lambda: steps() or holder.has_exited(), HANG, "the work goes on")
    deployment.finish_work()
    hand_off(deployment, holder, successor, has_expired)
    require_phases(deployment, work, "step", "lost", "done", "next")


def is_cancelled(deployment, holder, work, successor, has_expired):
    """The host cancels the work, which releases the lock."""
    hand_off(deployment, holder, successor, has_expired)
    require_phases(deployment, work, "step", "next")


def is_killed(deployment, holder, work, successor, has_expired):
    """The work ends with its process, and the lock expires."""
    drain = deployment.recipe.drain
    if not drain.timeouts:  # Kubernetes or systemd kills all processes after the grace period.
        deployment.until(deployment.steps(3 * STEPS), HANG, "the holder drains")
        holder.close()
    deployment.until(holder.has_exited, NO_EXIT, "the holder exits")
    exited = time.monotonic()
    require("next" not in deployment.journal.phases(work), OVERLAP, "the lock has changed hands before the exit")
    deployment.until_served([successor])
    require(time.monotonic() - exited < deployment.recipe.ttl + PROMPTLY, LOCK_LEFT, "the handoff was late")
    require(has_expired(), OVERLAP, "the lock of unfinished work was released")
    release(successor)
    # After `close`, the process may end before the work takes another step.
    lost = ["lost"] if drain.closes_before_kill and "lost" in deployment.journal.phases(work) else []
    require_phases(deployment, work, "step", *lost, "next")


def begin_shutdown(deployment, holder, number):
    holder.signal(number)
    if drain := deployment.recipe.drain:
        deployment.until(lambda: drain.announcement in repr(holder), HANG, "the shutdown begins")


def hand_off(deployment, holder, successor, has_expired):
    """The holder must release the lock, and exit while the successor has it."""
    began = time.monotonic()
    deployment.until(holder.has_exited, NO_EXIT, "the holder exits")
    exited = time.monotonic()
    deployment.until_served([successor])
    if deployment.recipe.drain:
        require(exited - began < PROMPTLY, NO_EXIT, "the exit was late")
        require(time.monotonic() - began < PROMPTLY, LOCK_LEFT, "the handoff was late")
    release(successor)
    require(not has_expired() and not deployment.inspect().held, LOCK_LEFT, "the lock was left to expire")


def release(successor):
    require(successor.result().release(), OVERLAP, "the old instance has taken the lock from its successor")


def require_phases(deployment, work, *expected):
    phases = deployment.journal.phases(work)
    require(phases == list(expected), WORK_DROPPED, f"the phases were {phases}, not {list(expected)}")


EVENTS = [burst, disconnect, lost_lease, outage, stop]
"""The events that the same two instances go through."""
