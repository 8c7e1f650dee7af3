"""The kinds of recipe, by how work reaches them. An object is one instance of a recipe, as on one machine.

`call` asks for work, and returns an object whose `succeeded()` is None until the call has ended.
"""

import contextlib
import http.client
import json
import socket
import threading
import time
import uuid
from types import SimpleNamespace

import celery
import redis
from databases import free_port

SUCCESS = {200, 201}


def has_exited(program):
    """Includes the program's workers, which share its output."""
    return program.process.poll() is not None and not any(reader.is_alive() for reader in program.readers)


class Loop:
    """A process that finds its own work, and has no callers."""

    burst = 0
    """How many concurrent calls are more than the host has threads or slots for."""
    leads = False
    """Whether the work is endless, so that a healthy instance keeps the lock."""
    finishes_work = True
    """Whether running work must be completed after a stop signal."""
    stays_up = True

    def __init__(self, name, recipe, command, start, env):
        self.name, self.recipe, self.start, self.env = name, recipe, start, env | {"INSTANCE": name}
        self.port = free_port()
        self.command = [str(word).replace("$PORT", str(self.port)) for word in command]
        self.programs, self.calls = [], []
        self.was_signalled = False
        if self.stays_up:
            self.launch()

    def launch(self):
        self.programs.append(self.start(*self.command, **self.env, PORT=str(self.port)))
        return self.programs[-1]

    def is_ready(self):
        text, count = self.recipe.ready
        return repr(self).count(text) >= count

    def is_idle(self):
        return all(call.succeeded() is not None for call in self.calls)

    def keep_busy(self):
        if self.burst and self.is_idle():
            self.calls.append(self.call())

    def signal(self, number):
        self.was_signalled = True
        self.programs[-1].process.send_signal(number)

    def has_exited(self):
        return all(map(has_exited, self.programs))

    def close(self):
        for program in self.programs:
            if not has_exited(program):
                program.kill()

    def __repr__(self):
        return "".join(map(repr, self.programs))


class Election(Loop):
    leads, finishes_work = True, False


class Supervised(Election):
    """A leader that exits after a loss, and that systemd or Kubernetes restarts."""

    stays_up = False

    def keep_busy(self):
        if self.has_exited():
            self.launch()


class Command(Loop):
    """Each call is a process, as under cron."""

    burst, finishes_work, stays_up = 5, False, False

    def call(self):
        program = self.launch()
        return SimpleNamespace(succeeded=lambda: program.process.returncode == 0 if has_exited(program) else None)


class Request(threading.Thread):
    """A caller with a keep-alive connection, who tries again after these statuses."""

    def __init__(self, port, path, repeats_after=frozenset({503})):
        super().__init__(daemon=True)
        self.connection, self.path = http.client.HTTPConnection("127.0.0.1", port), path
        self.statuses, self.bodies, self.repeats_after = [], [], repeats_after
        self.start()

    def run(self):
        with contextlib.closing(self.connection), contextlib.suppress(OSError, http.client.HTTPException):
            while not self.statuses or self.statuses[-1] in self.repeats_after:
                self.connection.request("POST", self.path)
                response = self.connection.getresponse()
                self.bodies.append(response.read().decode())
                self.statuses.append(response.status)
                time.sleep(0.1)

    def succeeded(self):
        return None if self.is_alive() else not SUCCESS.isdisjoint(self.statuses)

    def disconnect(self):
        self.repeats_after = set()
        if connected := self.connection.sock:
            with contextlib.suppress(OSError):
                connected.shutdown(socket.SHUT_RDWR)


class Server(Loop):
    burst = 120  # uvicorn's two workers have 40 threads each.
    try_later = {503}

    def is_ready(self):
        with socket.socket() as probe:
            return super().is_ready() and probe.connect_ex(("127.0.0.1", self.port)) == 0

    def call(self):
        return Request(self.port, self.recipe.target, self.try_later)

    def signal(self, number):
        # A proxy goes on using its connections until the server closes them.
        for request in self.calls:
            request.repeats_after = SUCCESS | self.try_later
        super().signal(number)


class Chat(Server):
    """A server that answers 409 after a short wait for the lock, so its callers poll."""

    burst, try_later = 20, {409, 503}


class Queue(Loop):
    """Each instance has its own queue, so that a call reaches the intended one. The broker is not the lock server."""

    burst = 20

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.broker = redis.Redis.from_url(self.env["BROKER_URL"])

    def call(self):
        job = str(uuid.uuid4())
        self.add(job)
        return SimpleNamespace(succeeded=lambda: self.outcome(job))


class Celery(Queue):
    def add(self, job):
        with celery.Celery(broker=self.env["BROKER_URL"]) as app:
            app.send_task(*self.recipe.target, task_id=job, headers={"sent_at": time.time()})

    def outcome(self, job):
        result = json.loads(self.broker.get(f"celery-task-meta-{job}") or "{}")
        return {"SUCCESS": True, "FAILURE": False}.get(result.get("status"))


class BullMQ(Queue):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.producer = self.start("node", "add_jobs.mjs", **self.env)

    def is_ready(self):
        return any(client["cmd"] == "bzpopmin" for client in self.broker.client_list())

    def add(self, job):
        self.producer.type(job + "\n")

    def outcome(self, job):
        finished, failure = self.broker.hmget(f"bull:accounts:{job}", "finishedOn", "failedReason")
        return finished and not failure

    def close(self):
        self.producer.kill()
        super().close()
