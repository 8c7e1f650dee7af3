"""Runs the examples of `get_or_run` through a crash. test.py includes these tests."""

import contextlib
import http.server
import json
import signal
import sqlite3
import tempfile
import threading
import urllib.parse

from runner import EXAMPLES, PYTHON, Bed, Process


def start(name, urls, *arguments):
    return Process([PYTHON, str(EXAMPLES / f"python/{name}.py"), *map(str, arguments)], urls)


def output_of(process):
    code, output, errors = process.end()
    assert code == 0, (code, output, errors)
    return output


def together(count, *command):
    with contextlib.ExitStack() as stack:
        return [output_of(process) for process in [stack.enter_context(start(*command)) for _ in range(count)]]


class Provider(http.server.ThreadingHTTPServer):
    """Accepts only its latest tokens, and holds a refresh back while `proceed` is not set."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), ProviderRequest)
        self.issued, self.reused, self.access, self.drops = 0, 0, None, False
        self.lifetime = 3600
        self.refreshing, self.proceed = threading.Event(), threading.Event()


class ProviderRequest(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(200 if self.headers["Authorization"] == f"Bearer {self.server.access}" else 401, {})

    def do_POST(self):
        provider, form = self.server, urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        drops, provider.drops = provider.drops, False
        provider.refreshing.set()
        if drops:
            self.rfile.read()
        elif provider.proceed.wait() and form["refresh_token"] != [f"r{provider.issued}"]:
            provider.reused += 1
            self.answer(400, {"error": "invalid_grant"})
        else:
            provider.issued += 1
            provider.access = f"a{provider.issued}"
            self.answer(200, {"access_token": provider.access, "refresh_token": f"r{provider.issued}", "expires_in": provider.lifetime})

    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


def oauth_refresh(_):
    with Bed() as bed, tempfile.TemporaryDirectory() as folder, Provider() as provider:
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        db = sqlite3.connect(f"{folder}/tokens.db", autocommit=True)
        db.execute("CREATE TABLE tokens AS SELECT 'acme' AS tenant, 'a0' AS access, 'r0' AS refresh, 0 AS expires")
        command = "oauth_refresh", bed.servers(1), f"{folder}/tokens.db", f"http://127.0.0.1:{provider.server_port}"

        # The first process dies during its refresh, which the provider never performs.
        provider.drops = True
        with start(*command) as crashing:
            assert provider.refreshing.wait(120)
            crashing.signal(signal.SIGKILL)
        provider.proceed.set()
        assert together(3, *command) == ["20 calls succeeded\n"] * 3
        assert provider.issued == 1

        provider.access = None
        assert together(3, *command) == ["20 calls succeeded\n"] * 3
        assert provider.issued == 2

        # Every caller gives up during a refresh, which is saved nevertheless.
        db.execute("UPDATE tokens SET expires = 0")
        provider.proceed.clear()
        with start(*command, 20, 1) as impatient:
            impatient.until("0 calls succeeded")
            provider.proceed.set()
            output_of(impatient)
        assert db.execute("SELECT access, refresh FROM tokens").fetchall() == [("a3", "r3")]
        assert (provider.issued, provider.reused) == (3, 0)

        # A token with a short lifetime is shared too.
        db.execute("UPDATE tokens SET expires = 0")
        provider.lifetime = 60
        assert together(3, *command) == ["20 calls succeeded\n"] * 3
        assert provider.issued == 4
        provider.shutdown()
        db.close()


def cache_stampede(_):
    with Bed() as bed:
        urls = bed.servers(1)
        with start("cache_stampede", urls, 20, 600) as crashing:
            crashing.until("rendering")
            crashing.signal(signal.SIGKILL)
        served = "served 20 pages of 1100000 characters\n"
        assert sorted(together(3, "cache_stampede", urls)) == ["rendering\n" + served, served, served]


def idempotency_key(_):
    with Bed() as bed, tempfile.TemporaryDirectory() as folder:
        command = "idempotency_key", bed.servers(1), f"{folder}/payments.db"
        for payment, (key, pauses, last_line, retries_that_book) in enumerate([("a", (600, 0), "booking", 1), ("b", (0, 600), "committed", 0)], 1):
            with start(*command, key, 100, *pauses) as crashing:
                crashing.until(last_line)
                crashing.signal(signal.SIGKILL)
            outputs = together(3, *command, key, 100)
            assert [each.splitlines()[-1] for each in outputs] == [f"payment {payment}"] * 3, outputs
            assert sum("committed" in each for each in outputs) == retries_that_book, outputs
        with start(*command, "a", 999) as changed:
            code, _, errors = changed.end()
            assert code == 1 and "another amount" in errors, errors
        with contextlib.closing(sqlite3.connect(f"{folder}/payments.db")) as db:
            assert db.execute("SELECT cents FROM ledger").fetchall() == [(100,), (100,)]


SINGLE_FLIGHT_TESTS = dict.fromkeys([oauth_refresh, cache_stampede, idempotency_key], ["python"])
