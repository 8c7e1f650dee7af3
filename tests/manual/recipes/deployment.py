"""Two instances of a recipe and their lock server, and the states that the events start from and must return to."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import quorlock
import redis
from bed import Bed

from .bank import Bank
from .hosts import Command, Queue, Supervised
from .judge import CRASH, HANG, LOCK_LEFT, WORK_DROPPED, Journal, require

HANG_LIMIT = 60
RIVALS = 60
NESTED_LOCK = "audit"


class Deployment(contextlib.ExitStack):
    """Instance N reaches server 0 through proxy N. `limits` replaces the hang limit for the waits with these descriptions."""

    def __init__(self, recipe, folder, limits=None):
        super().__init__()
        self.recipe, self.limits, self.instances = recipe, limits or {}, []
        self.journal, self.finish, self.nest = Journal(folder / "journal"), folder / "finish", folder / "nest"
        self.bed = self.enter_context(contextlib.closing(Bed()))
        self.pool = self.enter_context(ThreadPoolExecutor(RIVALS))
        self.url, self.key = self.bed.server("--notify-keyspace-events", "Kx"), f"lock:{{{recipe.lock}}}"
        self.client = self.enter_context(quorlock.Client(self.url, server_timeout=10))
        self.bank = Bank(self) if recipe.bank else None

    def launch(self, command, start, names="01"):
        self.prolong_work()
        self.nest.unlink(missing_ok=True)
        for name in names:
            env = {"QUORLOCK_URL": self.bed.ask("proxy", 0)}
            if issubclass(self.recipe.host, Queue | Supervised):
                env["BROKER_URL"] = self.bed.server()
            if self.bank:
                env["DATABASE_URL"] = self.bank.url
            self.instances.append(self.recipe.host(name, self.recipe, command, start, env))
            self.callback(self.instances[-1].close)
        self.until(lambda: all(instance.is_ready() for instance in self.instances), HANG, "the instances start", 3 * HANG_LIMIT)

    def watch(self, seconds, condition=lambda: False):
        """Returns the condition's value once it is true, or when the time is over. Fails on an overlap or a crash meanwhile."""
        end = time.monotonic() + seconds
        while True:
            found = condition()
            self.journal.read()
            for instance in self.instances:
                require(not instance.stays_up or instance.was_signalled or not instance.has_exited(), CRASH, f"instance {instance.name} has exited")
            if found or time.monotonic() > end:
                return found
            time.sleep(0.05)

    def until(self, condition, verdict, description, limit=HANG_LIMIT):
        limit = self.limits.get(description, limit)
        found = self.watch(limit, condition)
        require(found, verdict, f"waited for {limit} s until {description}")
        return found

    def inspect(self):
        return self.client.inspect(self.recipe.lock)

    def watch_expiry(self):
        """Returns a function that reports whether the lock or the nested one has expired since now. That looks much like a release."""
        events = self.enter_context(redis.Redis.from_url(self.url, protocol=2).pubsub())
        for key in self.key, f"lock:{{{NESTED_LOCK}}}":
            events.subscribe(f"__keyspace@0__:{key}")
            assert events.get_message(timeout=HANG_LIMIT)["type"] == "subscribe"

        def has_expired():
            events.ping()
            return events.get_message(timeout=HANG_LIMIT)["type"] != "pong"

        return has_expired

    def prolong_work(self):
        self.finish.unlink(missing_ok=True)

    def finish_work(self):
        if not self.recipe.host.leads:
            self.finish.touch()

    def steps(self, count):
        """Returns a condition: from now on, one piece of work takes `count` steps in a row. Its value is the last entry."""
        first = len(self.journal.read())

        def condition():
            last = self.journal.read()[first:][-count:]
            return len(last) == count and len(set(last)) == 1 and last[0]

        return condition

    def until_working(self, instances, description, count=3):
        steps = self.steps(count)

        def working():
            for instance in instances:
                instance.keep_busy()
            return (entry := steps()) and next((instance for instance in instances if instance.name == entry.instance), None)

        return self.until(working, HANG, description)

    def holder_and_standby(self):
        """Makes one instance work under the lock until `finish_work`, and the other wait for it."""

        def attempt():
            self.prolong_work()
            holder = self.until_working(self.instances, "an instance works")
            if not self.recipe.waits or self.watch(2, lambda: self.inspect().waiters):
                return holder
            if self.recipe.scheduled:
                self.settle()  # The two calls had different ticks, so one was skipped.

        holder = self.until(attempt, HANG, "the other instance stands by")
        return holder, self.instances[1 - int(holder.name)]

    def rival(self, wait=None):
        """Queues another program for the lock. Returns a future that ends when it has had its turn, or `wait` has expired."""

        def work():
            with contextlib.suppress(quorlock.LockBusyError), self.client.lock(self.recipe.lock, wait=wait) as lease:
                self.journal.log("rival", lease.fence, "done")

        return self.pool.submit(work)

    def successor(self, behind=None):
        """Queues another program that keeps the lock, and returns a future of its lease. `behind` is a request that already waits."""

        def acquire():
            lease = self.client.acquire(self.recipe.lock, wait=None)
            self.journal.log("successor", lease.fence, "next")
            return lease

        future = self.pool.submit(acquire)
        self.until(lambda: self.inspect().waiters > bool(behind and behind.is_alive()), HANG, "the successor waits")
        return future

    def until_served(self, rivals):
        self.until(lambda: all(rival.done() for rival in rivals), LOCK_LEFT, "another program gets the lock")
        for rival in rivals:
            rival.result()

    def settle(self, must_succeed=False):
        """Lets the work end. All calls must end too, and the lock must be available, or belong to a leader that works."""
        self.finish_work()
        self.until(lambda: all(instance.is_idle() for instance in self.instances), HANG, "every call has ended")
        for instance in self.instances:
            failed = sum(not call.succeeded() for call in instance.calls)
            require(not (failed and (must_succeed or self.recipe.retries)), WORK_DROPPED, f"{failed} of {len(instance.calls)} calls have failed")
            instance.calls.clear()
        if self.recipe.host.leads:
            self.until_working(self.instances, "a leader works")
            self.until(lambda: self.inspect().fence == self.journal.read()[-1].fence, LOCK_LEFT, "the lock is the working leader's")
        else:
            self.until_served([self.rival()])
        if self.recipe.host.burst:
            self.until(lambda: not (lock := self.inspect()).held and not lock.waiters, LOCK_LEFT, "the lock is free")
        if self.recipe.host is Command:
            self.client.scheduled(self.recipe.lock).forget()  # so that its one tick runs again

    def __repr__(self):
        return "\n".join([repr(self.journal), *(f"--- instance {instance.name}\n{repr(instance)[-2500:]}" for instance in self.instances)])
