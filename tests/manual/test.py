#!/usr/bin/env python3
"""Runs the examples of every language against real servers, and the checks of check_manual.py.

    tests/manual/test.py [words]          only the tests whose names have one of these words: rust, long_work, readme, ...

`make test-examples` runs it. runner.py installs the packages.
"""

import contextlib
import http.client
import http.server
import json
import os
import re
import shlex
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from chat_run import chat_run
from check_manual import MANUAL_CHECKS
from runner import EXAMPLES, LANGUAGES, PROFILE, PYTHON, ROOT, TARGET, WORK, Bed, Process, prepare, run_tests
from single_flight import SINGLE_FLIGHT_TESTS

TTL = 3.0
"""The TTL in every long_work."""
SLACK = 3.0
"""What a loaded machine may add to a time."""
EXPIRED = r"\(expired\)|expired after|reason 1"
"""How the examples say that the deadline has passed."""


def program(language: str, name: str) -> list[str]:
    """How to start an example."""
    match language:
        case "rust":
            return [str(TARGET / PROFILE / name)]
        case "python":
            return [PYTHON, str(EXAMPLES / f"python/{name}.py")]
        case "node":
            return ["node", str(WORK / f"node/{name}.js")]
        case _:
            return [str(WORK / f"c/{name}")]


# The tests: one function a program.


def fenced_write(language: str) -> None:
    """In SQLite."""
    with Bed() as bed, tempfile.TemporaryDirectory() as folder:
        urls = bed.servers(3)
        database = f"{folder}/orders.db"

        def check(state: str, fence: int) -> None:
            with contextlib.closing(sqlite3.connect(database)) as db:
                assert db.execute("SELECT state, fence FROM orders WHERE id = 42").fetchall() == [(state, fence)]

        frozen_holder(lambda *words: Process([*program(language, "fenced_write"), database, *words], urls), check)


def frozen_holder(
    writer: Callable[..., Process], check: Callable[[str, int], None], freeze_at: str | None = None
) -> None:
    """A write under the lock arrives; the late one of a holder that was frozen past its TTL is refused. `writer` starts
    the program, with a state and seconds of work; `check` looks whether the store has a state and a fence. The holder is
    frozen when it has the lock, or has said `freeze_at`."""
    with writer("new") as first:
        fence = int(first.until("holding the lock with fence "))
        code, output, errors = first.end()
        assert code == 0 and output.endswith("written\n"), (code, output, errors)
    check("new", fence)

    with writer("late", "3") as slow:
        stale = int(slow.until("holding the lock with fence "))
        if freeze_at is not None:
            slow.until(freeze_at)
        slow.signal(signal.SIGSTOP)
        with writer("paid") as quick:
            newer = int(quick.until("holding the lock with fence "))
            code, _, errors = quick.end()
            assert code == 0, errors
        assert newer > stale > fence
        slow.signal(signal.SIGCONT)
        code, output, errors = slow.end()
        assert code == 1 and "refused" in errors and "written" not in output, (code, output, errors)
    check("paid", newer)


def fenced_row(language: str) -> None:
    """In PostgreSQL. A row that does not exist is told apart from a stale fence."""
    with Bed() as bed, databases() as where:
        urls, url = bed.servers(3), where["postgresql"]["url"]

        def sql(text: str) -> str:
            return subprocess.check_output(["psql", "--no-psqlrc", "-qAt", "-c", text, url], text=True).strip()

        def writer(order: str, *words: str) -> Process:
            return Process([*program(language, "fenced_row"), order, *words], urls, DATABASE_URL=url)

        def check(state: str, fence: int) -> None:
            assert sql("SELECT state, fence FROM orders WHERE id = 42") == f"{state}|{fence}"

        with writer("42", "new") as absent:
            code, output, errors = absent.end()
            assert code == 1 and "there is no order 42" in errors and "written" not in output, (code, output, errors)
        sql("INSERT INTO orders (id, state) VALUES (42, 'made'), (43, 'made')")
        frozen_holder(lambda *words: writer("42", *words), check)
        assert sql("SELECT state, fence FROM orders WHERE id = 43") == "made|0"


def fenced_transaction(language: str) -> None:
    """In PostgreSQL, on a table without a fence column."""
    with Bed() as bed, databases() as where:
        urls, url = bed.servers(3), where["postgresql"]["url"]

        def sql(text: str) -> str:
            return subprocess.check_output(["psql", "--no-psqlrc", "-qAt", "-c", text, url], text=True).strip()

        def check(state: str, fence: int) -> None:
            assert sql("SELECT state, fence FROM orders, quorlock_fences") == f"{state}|{fence}"

        sql("CREATE TABLE orders AS SELECT 42 AS id, 'made' AS state")
        command = [*program(language, "fenced_transaction"), "42"]
        frozen_holder(lambda *words: Process([*command, *words], urls, DATABASE_URL=url), check)


@contextlib.contextmanager
def databases() -> Iterator[dict[str, dict[str, str]]]:
    """A PostgreSQL and a MariaDB, and where they are."""
    pipe = subprocess.PIPE
    command = [sys.executable, str(ROOT / "tests/testbed/databases.py")]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdin is not None and process.stdout is not None
        with process.stdin:
            line = process.stdout.readline()
            assert line, "no databases"
            yield json.loads(line)


def fenced_service(language: str) -> None:
    """Over HTTP: 400 without a fence, 412 for a stale one, however it comes about."""
    with Bed() as bed, Process(program(language, "fenced_service"), "", PORT="0") as service:
        urls, address = bed.servers(3), service.until("listening on http://")

        def ask(method: str, order: int, fence: str | None = None, state: str = "") -> tuple[int, dict[str, object]]:
            headers = {"Content-Type": "text/plain"} if fence is None else {"Quorlock-Fence": fence}
            with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as connection:
                connection.request(method, f"/orders/{order}", state, headers)
                response = connection.getresponse()
                return response.status, json.load(response)

        for bad in [None, "", "paid", "0", "-1", "1.5", "0x5", "1e3", "\xb2", str(2**53), "9" * 5000]:
            assert ask("PUT", 7, bad, "paid")[0] == 400, bad
        assert ask("GET", 7)[0] == 404
        assert ask("PUT", 7, "5", "new") == ask("PUT", 7, "5", "new") == (200, {"state": "new"})
        status, refusal = ask("PUT", 7, "4", "late")
        assert (status, refusal["current_fence"]) == (412, 5), refusal
        assert ask("GET", 7) == (200, {"state": "new"})

        # A request that has begun before a newer one and ends after it.
        with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as slow:
            slow.putrequest("PUT", "/orders/7")
            for header in [("Quorlock-Fence", "6"), ("Content-Type", "text/plain"), ("Content-Length", "4")]:
                slow.putheader(*header)
            slow.endheaders(b"la")
            assert ask("PUT", 7, str(2**53 - 1), "paid")[0] == 200
            slow.send(b"te")
            assert slow.getresponse().status == 412
        assert ask("GET", 7) == (200, {"state": "paid"})

        def check(state: str, fence: int) -> None:
            assert ask("GET", 42) == (200, {"state": state})
            assert ask("PUT", 42, str(fence - 1), "late")[0] == 412

        command = [*program(language, "fenced_request"), f"http://{address}"]
        frozen_holder(lambda *words: Process([*command, *words], urls), check)


def fenced_object(language: str) -> None:
    """In an object store with ETags: a stale write is refused, and one that comes between a newer holder's read and write
    is not lost, nor one that meets another."""
    with Bed() as bed, Process(program(language, "object_store"), "", PORT="0") as store:
        urls, address = bed.servers(3), store.until("listening on http://")
        lines: list[str] = []

        def ask(method: str, body: str | None = None, **headers: str) -> tuple[int, http.client.HTTPMessage, str]:
            named = {name.replace("_", "-"): value for name, value in headers.items()}
            with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as connection:
                connection.request(method, "/report", body, named)
                response = connection.getresponse()
                return response.status, response.headers, response.read().decode()

        def writer(*words: str, at: str = address) -> Process:
            return Process([*program(language, "fenced_object"), f"http://{at}/report", *words], urls)

        def check(line: str, fence: int) -> None:
            lines.append(line)
            assert json.loads(ask("GET")[2]) == {"fence": fence, "lines": lines}

        assert ask("PUT", "x", If_Match='"1"')[0] == 412, "there is none yet"
        frozen_holder(writer, check, freeze_at="read")
        assert ask("PUT", "x", If_None_Match="*")[0] == 412, "there is one"

        def late() -> None:
            _, headers, content = ask("GET")
            report = json.loads(content)
            body = json.dumps(report | {"lines": [*report["lines"], "late"]})
            assert ask("PUT", body, If_Match=headers["ETag"])[0] == 200
            assert ask("PUT", "x", If_Match=headers["ETag"])[0] == 412, "that version is no more"
            lines.append("late")

        # Somebody writes after the newer holder's read; two writes meet, for which S3 has an answer of its own.
        for line, first in {"last": late, "met": lambda: 409}.items():
            with first_write(address, first) as front, writer(line, at=front) as newer:
                fence = int(newer.until("holding the lock with fence "))
                code, output, errors = newer.end()
                assert code == 0 and output == "read\nread\nwritten\n", (code, output, errors)
            check(line, fence)


@contextlib.contextmanager
def first_write(address: str, first: Callable[[], int | None]) -> Iterator[str]:
    """The address of a front of an object store. Before the first PUT it does `first`, whose status is the answer."""
    left = [first]

    class Front(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status = left.pop()() if self.command == "PUT" and left else None
            if status is not None:
                self.answer(status, None, b"")
                return
            with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as store:
                store.request(self.command, self.path, body, dict(self.headers))
                response = store.getresponse()
                self.answer(response.status, response.headers["ETag"], response.read())

        do_PUT = do_GET

        def answer(self, status: int, etag: str | None, content: bytes) -> None:
            self.send_response(status)
            if etag is not None:
                self.send_header("ETag", etag)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Front) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


# Under contention: 50 tasks do 100 operations each, and the sums are exact.


def account_transfer(language: str) -> None:
    with Bed() as bed:
        made, refused, total = whole(
            language, "account_transfer", bed.servers(1), r"(\d+) transfers made, (\d+) refused\n(\d+) in all accounts\n"
        )
        assert made + refused == 5000 and made > 0 and refused > 0, (made, refused)
        balances = [int(json.loads(bed.ask(f"cmd 0 GET account:{number}"))) for number in range(10)]
        assert sum(balances) == total == 1000 and min(balances) >= 0, balances


def stock_reservation(language: str) -> None:
    with Bed() as bed:
        urls = bed.servers(1)
        reserved, left = whole(
            language, "stock_reservation", urls, r"(\d+) reserved, (\d+) left\nno such article: .*does not exist.*\n"
        )
        assert reserved + left == 5000 and reserved > left, (reserved, left)
        assert bed.ask("cmd 0 GET stock:lamp") == f'"{left}"'


def upload_quota(language: str) -> None:
    with Bed() as bed:
        accepted, counted = whole(
            language, "upload_quota", bed.servers(1), r"(\d+) bytes accepted, (\d+) counted\n"
        )
        assert accepted == counted, (accepted, counted)
        assert bed.ask("cmd 0 GET used:alice") == f'"{counted}"'
        assert 0 <= 2**60 - counted < 2**60 // 4000 + 10_000, "as much as fits"


def configuration(language: str) -> None:
    with Bed() as bed:
        found = whole(language, "configuration", bed.servers(1), r"version (\d+), after (\d+) were published\n")
        assert found == [1000, 1000], found
        fields = json.loads(bed.ask("cmd 0 HMGET config version host port"))
        assert fields == ["1000", "db-1000.example", "6000"], fields


def coupon_claims(_: str) -> None:
    """Workers in three languages get 2,000 claims, two from each customer, and give out exactly 100 coupons."""
    claims = [f"customer-{number // 2}" for number in range(2000)]
    with Bed() as bed, contextlib.ExitStack() as stack:
        urls = bed.servers(1)
        # Scripts wait until all workers have sent one, so that they compete.
        bed.ask("cmd 0 CLIENT PAUSE 60000 WRITE")
        workers: list[Process] = []
        for index, language in enumerate(["python", "node", "c"]):
            argv = [*program(language, "coupon_claims"), *claims[index::3]]
            workers.append(stack.enter_context(Process(argv, urls)))
        end = time.monotonic() + 30
        while "blocked_clients:3" not in bed.ask("cmd 0 INFO clients"):
            assert time.monotonic() < end, [worker.end() for worker in workers]
            time.sleep(0.01)
        bed.ask("cmd 0 CLIENT UNPAUSE")
        ends = [worker.end() for worker in workers]
        assert [code for code, _, _ in ends] == [0, 0, 0], ends
        answers = [line.split(" ", 1) for _, output, _ in ends for line in output.splitlines()]
        winners = sorted(json.loads(bed.ask("cmd 0 SMEMBERS coupon:winners")))
        assert len(winners) == 100 and sorted(customer for customer, _ in answers) == sorted(claims)
        for expected in ("granted", "already claimed"):
            assert sorted(customer for customer, answer in answers if answer == expected) == winners


def pipeline(language: str) -> None:
    """Python takes each lock, Node works under it, C finishes: one lease, one fence, and nothing is left."""
    stages = {"python": "pipeline_take", "node": "pipeline_work", "c": "pipeline_finish"}
    take, *others = [shlex.join(program(language, name)) for language, name in stages.items()]
    with Bed() as bed, tempfile.TemporaryDirectory() as folder:
        urls = bed.servers(3)
        fences = []
        for _ in range(2):
            with Process(["bash", "-o", "pipefail", "-c", " | ".join([f"{take} 20", *others])], urls) as process:
                code, output, errors = process.end()
            found = re.findall(r"parcel/(\d+) finished with fence (\d+)\n", output)
            assert code == 0 and sorted(int(parcel) for parcel, _ in found) == list(range(20)), (code, output, errors)
            fences.append(dict(found))
        assert all(int(fences[1][parcel]) > int(fence) for parcel, fence in fences[0].items()), fences
        # A process that ends waits for a majority. What a late server keeps runs out.
        assert bed.everywhere('EXISTS "lock:{parcel/0}" "lock:{parcel/19}"').count("0") >= 2

        # The giver has ended; the lease goes on, for one adopter.
        line = f"{folder}/line"
        with Process(["sh", "-c", f"{take} 1 > {line}"], urls) as process:
            assert process.end()[0] == 0
        assert bed.everywhere('EXISTS "lock:{parcel/0}"').count("1") >= 2
        with Process(["sh", "-c", f"cat {line} {line} | {others[1]}"], urls) as process:
            code, output, errors = process.end()
        assert code == 1 and output.count("finished") == 1 and errors == "parcel/0: lost\n", (code, output, errors)
        with Process(["sh", "-c", f"{others[0]} < {line}"], urls) as process:
            code, output, errors = process.end()
        assert code == 1 and output == "" and errors == "parcel/0: QUORLOCK_LOST\n", (code, output, errors)


def api_limiter(language: str) -> None:
    """Two processes of one API share each caller's limit; without Redis they serve everybody."""
    command = program(language, "api_limiter")
    with Bed() as bed:
        urls = bed.servers(1)
        with Process(command, urls, PORT="0") as first, Process(command, urls, PORT="0") as second:
            addresses = [process.until("listening on http://") for process in (first, second)]

            def get(number: int, caller: str = "alice") -> tuple[int, str | None]:
                with contextlib.closing(http.client.HTTPConnection(addresses[number % 2], timeout=30)) as connection:
                    connection.request("GET", "/", headers={"Api-Key": caller})
                    response = connection.getresponse()
                    response.read()
                    return response.status, response.getheader("Retry-After")

            began = time.monotonic()
            answers = [get(number) for number in range(150)]
            most = 20 + 10 * (time.monotonic() - began)
            served = answers.count((200, None))
            assert 20 <= served <= most, (served, most)
            assert answers.count((429, "1")) == 150 - served or served == 150, answers
            assert get(0, "bob") == (200, None), "each caller has a limit of its own"
            end = time.monotonic() + 30
            while get(0) != (200, None):
                assert time.monotonic() < end
            bed.ask("kill 0")
            assert [get(number) for number in range(30)] == [(200, None)] * 30


def scheduler_singleton(language: str) -> None:
    """Three schedulers whose clocks differ, and one dies at its work: each report is made once."""
    command = shlex.join([*program(language, "scheduler_singleton"), "5", "2"])
    schedulers = " & ".join(f"{command} {ahead}" for ahead in (0, 1, -0.5))
    # Unbuffered, print writes a line's end separately, and the lines of the three would mix.
    with Bed() as bed, Process(["sh", "-c", f"{schedulers} & wait"], bed.servers(3), PYTHONUNBUFFERED="") as process:
        said = ""
        while said.count("making") < 3:
            line = process.until("")
            said += f"{line}\n"
        lost, dead = re.findall(r"\d+", line)
        os.kill(int(dead), signal.SIGKILL)
        _, output, errors = process.end()
        said += output
        runs = re.findall(r"making report (\d+) in process (\d+)\n", said)
        made = re.findall(r"report (\d+): made by process (\d+)\n", said)
        runs.remove((lost, dead))
        assert len(dict(runs)) == len(runs) and set(made) == set(runs) and len(made) >= 4, (said, errors)


def pool_cap(language: str) -> None:
    """Three processes, of which one is killed with connections open: never more than three, and the others get all theirs."""
    counting = threading.Lock()
    served, inside, most = 0, 0, 0

    class Service(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            nonlocal served, inside, most
            with counting:
                inside += 1
                most = max(most, inside)
            time.sleep(0.02)
            with counting:
                inside -= 1
                served += 1
            with contextlib.suppress(ConnectionError):  # the one that was killed
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b"hello")

        def log_message(self, *_: object) -> None: ...

    with Bed() as bed, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Service) as service:
        threading.Thread(target=service.serve_forever).start()
        try:
            command = [*program(language, "pool_cap"), f"http://127.0.0.1:{service.server_port}"]
            urls = bed.servers(1)
            with Process(command, urls) as first, Process(command, urls) as second, Process(command, urls) as third:
                while served < 10:
                    time.sleep(0.01)
                first.signal(signal.SIGKILL)
                for process in (second, third):
                    code, output, errors = process.end()
                    assert (code, output) == (0, "50 fetched, 250 bytes\n"), (code, output, errors)
        finally:
            service.shutdown()
        assert most == 3 and served >= 100, (most, served)


def leader_standby_on_a_quorum(language: str) -> None:
    leader_standby(language, servers=3)


def leader_standby(language: str, servers: int = 1) -> None:
    """The standby takes over when the leader is frozen, dies or resigns; what the leaders wrote is in order of their terms."""
    with Bed() as bed, contextlib.ExitStack() as stack:
        urls = bed.servers(servers)

        def candidate(name: str, before: int) -> Process:
            process = stack.enter_context(Process([*program(language, "leader_standby"), name], urls))
            stands_by(before)
            return process

        def stands_by(count: int) -> None:
            end = time.monotonic() + 30
            while bed.ask('cmd 0 ZCARD "lock:{scheduler}:queue"') != str(count):
                assert time.monotonic() < end, count
                time.sleep(0.01)

        def leads(process: Process) -> int:
            term = int(process.until("leading term "))
            process.until("tick")
            return term

        a = candidate("a", 0)
        terms = [leads(a)]
        b, c = candidate("b", 1), candidate("c", 2)
        a.signal(signal.SIGSTOP)
        terms.append(leads(b))
        a.signal(signal.SIGCONT)
        stands_by(2)
        b.signal(signal.SIGKILL)
        terms.append(leads(c))
        stands_by(1)
        c.signal(signal.SIGTERM)
        terms.append(leads(a))
        a.signal(signal.SIGTERM)
        for process in (c, a):
            code, output, errors = process.end()
            assert code == 0 and output.endswith("stopped\n"), (code, output, errors)
        assert bed.ask('cmd 0 EXISTS "lock:{scheduler}"') == "0"

        ticks = [line.split() for line in json.loads(bed.ask("cmd 0 LRANGE ticks 0 -1"))]
        order = [int(term) for term, _ in ticks]
        assert order == sorted(order) and sorted(set(order)) == terms, (ticks, terms)
        assert {(int(term), name) for term, name in ticks} == set(zip(terms, "abca")), (ticks, terms)


def cache(language: str) -> None:
    """Nobody reads a half-written cache, but for what a writer has left that was killed; that is then refreshed."""
    with Bed() as bed, tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        urls, file = bed.servers(3), Path(folder, "prices.txt")

        def start(seconds: int) -> Process:
            return stack.enter_context(Process([*program(language, "cache"), str(file), str(seconds)], urls))

        def is_whole() -> bool:
            return "\nmade " in file.read_text()

        def sums() -> list[int]:
            processes, total = [start(3) for _ in range(4)], [0, 0, 0]
            for process in processes:
                code, output, errors = process.end()
                found = re.fullmatch(r"(\d+) reads, (\d+) refreshes, (\d+) times half-written\n", output)
                assert code == 0 and found and int(found[1]) > 0, (code, output, errors)
                total = [all_of + int(one) for all_of, one in zip(total, found.groups())]
            return total

        reads, refreshes, halves = sums()
        assert 2 <= refreshes < reads and halves == 0, (reads, refreshes, halves)
        assert is_whole()

        end = time.monotonic() + 30
        while is_whole():
            assert time.monotonic() < end
            writer = start(30)
            while is_whole():
                assert time.monotonic() < end
            writer.signal(signal.SIGKILL)
            writer.end()
        assert sums()[2] > 0
        assert is_whole()


def whole(language: str, name: str, urls: str, pattern: str) -> list[int]:
    """Runs it to its end; gives the numbers in what it has said."""
    with Process(program(language, name), urls) as process:
        code, output, errors = process.end()
        found = re.fullmatch(pattern, output)
        assert code == 0 and found, (code, output, errors)
        return [int(number) for number in found.groups()]


def http_handler(language: str) -> None:
    """200 if the lock is free; 503 after 5 s if it is not, while other orders go on; 503 if the servers are down."""
    with Bed() as bed, handler(language, bed.servers(3)) as post, ThreadPoolExecutor() as pool:
        assert post("orders/42") == (200, None)

        # Held by somebody else: any Redis client.
        bed.everywhere('SET "lock:{orders/42}" somebody NX PX 60000')
        began = time.monotonic()
        busy = pool.submit(post, "orders/42")
        assert post("orders/43") == (200, None)
        assert not busy.done()
        assert busy.result() == (503, "1")
        assert 5 <= time.monotonic() - began < 5 + SLACK

        bed.everywhere('DEL "lock:{orders/42}"')
        assert post("orders/42") == (200, None)

        bed.ask("kill 0")
        bed.ask("kill 1")
        began = time.monotonic()
        assert post("orders/42") == (503, "1")
        assert 5 <= time.monotonic() - began < 5 + SLACK


@contextlib.contextmanager
def handler(language: str, urls: str) -> Iterator[Callable[[str], tuple[int, str | None]]]:
    """A function that asks the handler for one order and gives the status and Retry-After."""
    command = program(language, "http_handler")
    if language == "c":

        def cgi(order: str) -> tuple[int, str | None]:
            with Process(command, urls, PATH_INFO=f"/{order}") as process:
                code, output, errors = process.end()
                assert code == 0, errors
            headers = dict(line.split(": ", 1) for line in output.split("\n\n")[0].splitlines())
            return int(headers["Status"].split()[0]), headers.get("Retry-After")

        yield cgi
        return

    with Process(command, urls, PORT="0") as server:
        address = server.until("listening on http://")

        def post(order: str) -> tuple[int, str | None]:
            connection = http.client.HTTPConnection(address, timeout=30)
            connection.request("POST", f"/{order}")
            response = connection.getresponse()
            response.read()
            connection.close()
            return response.status, response.getheader("Retry-After")

        yield post


def long_work_ends(language: str) -> None:
    """It works to its end, and renews on the way; then nobody holds the lock."""
    with Bed() as bed, long_work(language, bed.servers(3), parts=40) as work:
        code, output, errors = work.end()
        assert code == 0 and output.endswith("done\n"), (code, output, errors)
        nothing_left(bed)


def long_work_when_the_key_is_gone(language: str) -> None:
    """It stops when the next renewal finds out, before the TTL is over."""
    with Bed() as bed, long_work(language, bed.servers(3)) as work:
        work.until("part 1 ")
        bed.everywhere('DEL "lock:{reports/daily}"')
        errors = stops_within(TTL + SLACK, work, time.monotonic())
        assert not re.search(EXPIRED, errors), errors


def long_work_when_the_servers_freeze(language: str) -> None:
    """It stops when the TTL is over, although no server says anything."""
    with Bed() as bed, long_work(language, bed.servers(3)) as work:
        work.until("part 1 ")
        frozen = time.monotonic()
        bed.ask("freeze 0")
        bed.ask("freeze 1")
        errors = stops_within(TTL + SLACK, work, frozen)
        assert re.search(EXPIRED, errors), errors


def long_work_at_sigterm(language: str) -> None:
    """It stops, without an error, and leaves no lock behind."""
    with Bed() as bed, long_work(language, bed.servers(3)) as work:
        work.until("part 1 ")
        work.signal(signal.SIGTERM)
        code, output, errors = work.end()
        assert code == 0 and output.endswith("stopped\n"), (code, output, errors)
        nothing_left(bed)


def long_work(language: str, urls: str, parts: int = 1000) -> Process:
    return Process([*program(language, "long_work"), str(parts)], urls)


def stops_within(limit: float, work: Process, since: float) -> str:
    """The work ends because of a loss; gives what it said about that."""
    code, output, errors = work.end()
    took = time.monotonic() - since
    assert code == 2 and "lost the lock" in errors and "stopped\n" not in output, (code, output, errors)
    assert took < limit, took
    return errors


def nothing_left(bed: Bed) -> None:
    """The release has been answered by a majority; the last server may be a moment late."""
    end = time.monotonic() + 1
    while (found := bed.everywhere('EXISTS "lock:{reports/daily}"')) != ["0", "0", "0"]:
        assert found.count("0") >= 2 and time.monotonic() < end, found
        time.sleep(0.01)


def main(words: list[str]) -> int:
    programs: dict[Callable[[str], None], list[str]] = {
        fenced_write: LANGUAGES,
        http_handler: LANGUAGES,
        long_work_ends: LANGUAGES,
        long_work_when_the_key_is_gone: LANGUAGES,
        long_work_when_the_servers_freeze: LANGUAGES,
        long_work_at_sigterm: LANGUAGES,
        account_transfer: ["rust"],
        stock_reservation: ["python"],
        upload_quota: ["node"],
        configuration: ["c"],
        coupon_claims: [""],
        cache: ["c"],
        pipeline: ["python"],
        api_limiter: ["node"],
        scheduler_singleton: ["python"],
        pool_cap: ["python"],
        chat_run: ["python"],
        leader_standby: ["node"],
        leader_standby_on_a_quorum: ["node"],
        fenced_service: ["python", "node"],
        fenced_object: ["python"],
        fenced_row: ["rust"],
        fenced_transaction: ["rust"],
    }
    prepare()
    return run_tests(programs | SINGLE_FLIGHT_TESTS | MANUAL_CHECKS, words)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
