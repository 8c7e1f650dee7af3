"""The five events. Each begins while one instance works under the lock and the other stands by."""

import signal

from .bank import deposit
from .builds import TTL
from .deployment import RIVALS
from .hosts import Request, Server
from .judge import CRASH, HANG, LOCK_LEFT, NO_EXIT, OVERLAP, WORK_DROPPED, require

STEPS = 20
"""How many steps the work takes after an event. That gives a second holder the time to show in the journal."""

REACTION_MS = 1000
"""How long after its deadline the work may take to stop. That covers the step that is under way, on a loaded machine."""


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
    work = deployment.journal.read()[-1]
    has_expired = deployment.watch_expiry()
    standby.signal(number)
    deployment.until(standby.has_exited, NO_EXIT, "the standby exits")

    successor = deployment.rival()
    deployment.until(deployment.steps(5), HANG, "the holder goes on")
    holder.signal(number)
    if holder.finishes_work:
        steps = deployment.steps(3 * STEPS)
        deployment.until(lambda: steps() or holder.has_exited() or successor.done(), HANG, "the holder drains")
        deployment.finish_work()
    deployment.until(holder.has_exited, NO_EXIT, "the holder exits")
    deployment.until_served([successor])
    require(not has_expired() and not deployment.inspect().held, LOCK_LEFT, "the lock was left to expire")

    if holder.finishes_work:
        require(work._replace(done=True) in deployment.journal.read(), WORK_DROPPED, "the signal has ended the work")
        if holder.calls:
            deployment.until(lambda: any(call.succeeded() for call in holder.calls), WORK_DROPPED, "the caller has its result")
        if deployment.recipe.scheduled:
            success = deployment.client.job_record(deployment.recipe.lock).last_success
            require(success and success.fence >= work.fence, WORK_DROPPED, "the success was not recorded")
    for instance in deployment.instances:
        status = instance.programs[-1].process.returncode
        require(status in (0, -number, 128 + number), CRASH, f"instance {instance.name} has exited with {status}")


def sigint(deployment):
    stop(deployment, signal.SIGINT)


EVENTS = [burst, disconnect, lost_lease, outage, stop]
