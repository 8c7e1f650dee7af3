"""A mock of OpenAI's chat completions on loopback. It enforces 500 requests and 100,000 tokens in any minute, and counts its refusals.

A prompt is "TENANT COST SECONDS": the reply costs that many tokens, which count on arrival, and takes that long.
A streamed reply has one word, and then stalls until its caller hangs up.
"""

import contextlib
import json
import math
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

REQUESTS, TOKENS, WINDOW = 500, 100_000, 60


class Call(NamedTuple):
    at: float
    tenant: str
    cost: int


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        tenant, cost, seconds = request["messages"][0]["content"].split()
        if self.server.failures:
            self.answer(self.server.failures.pop(0), {"error": {"message": "the vendor's secret"}}, {})
        elif retry_after := self.server.admit(tenant, int(cost)):
            self.answer(429, {}, {"Retry-After": math.ceil(retry_after)})
        elif request.get("stream"):
            self.stream()
        else:
            self.server.work(float(seconds))
            self.answer(200, {"choices": [], "usage": {"total_tokens": int(cost)}}, {})

    def stream(self):
        self.close_connection = True
        with contextlib.suppress(OSError):
            if self.server.replying.is_set():
                self.send_response(200)
                self.send_header("Content-Type", "text/event-stream")
                self.end_headers()
                self.wfile.write(b'data: {"choices": [{"delta": {"content": "first"}}]}\n\n')
            self.rfile.read(1)
        self.server.aborted.set()

    def answer(self, status, value, headers):
        body = json.dumps(value).encode()
        with contextlib.suppress(OSError):
            self.send_response(status)
            for name, text in (headers | {"Content-Type": "application/json", "Content-Length": len(body)}).items():
                self.send_header(name, str(text))
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *arguments):
        pass


class Vendor(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.mutex, self.replying, self.aborted = threading.Lock(), threading.Event(), threading.Event()
        self.replying.set()
        self.accepted, self.refused = [], []
        self.failures = []
        """The statuses with which the next requests fail."""
        self.running = self.most_running = self.closed_until = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def environment(self):
        """Points an SDK at this vendor."""
        return {"OPENAI_BASE_URL": self.url, "OPENAI_API_KEY": "test", "no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1"}

    def admit(self, tenant, cost):
        """Returns 0, or after how many seconds to try again."""
        with self.mutex:
            call = Call(time.monotonic(), tenant, cost)
            window = self.window(call.at - WINDOW)
            retry_after = max(self.closed_until - call.at, 0)
            if len(window) >= REQUESTS or sum(each.cost for each in window) + cost > TOKENS:
                retry_after = window[0].at + WINDOW - call.at
            (self.refused if retry_after else self.accepted).append(call)
            return retry_after

    def work(self, seconds):
        with self.mutex:
            self.running += 1
            self.most_running = max(self.most_running, self.running)
        time.sleep(seconds)
        self.replying.wait()
        with self.mutex:
            self.running -= 1

    def window(self, start):
        return [call for call in self.accepted if start < call.at <= start + WINDOW]

    def usage(self, start):
        """The share of the tighter limit that one window has used."""
        window = self.window(start)
        return max(len(window) / REQUESTS, sum(call.cost for call in window) / TOKENS)

    def close(self):
        self.replying.set()
        self.shutdown()
        self.server_close()
