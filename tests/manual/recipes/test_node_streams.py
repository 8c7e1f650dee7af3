"""The streaming servers for Node.js, at each point at which a caller can hang up. rows.py also takes them through the events."""

import contextlib
import http.client
import re
import shutil
import socket
import time
from pathlib import Path

import pytest
from databases import free_port
from programs import eventually

from ..pages import page_of, write_page
from ..web import fetch

pytestmark = pytest.mark.slow

both_servers = pytest.mark.parametrize("main", ["fastify.mjs", "hono.mjs"])

PAGE = page_of("chat.mjs")
LOCK = "chats/42"
WORK = "for (const word of ['Hello', 'world'])"
DRIVEN = [(WORK, "for await (const word of model())"), ("// chat.mjs\n", "// chat.mjs\nimport { model } from './model.mjs'\n")]
ENDLESS = (WORK, "for (const word = 'x'.repeat(65_536); ; await new Promise(setImmediate))")
(SDK_CALL,) = re.findall(r"`(openai\..*?)`", PAGE)
WITH_SDK = [
    (WORK, f"for await (const {{ choices: [{{ delta: {{ content: word }} }}] }} of await {SDK_CALL})"),
    ("// chat.mjs\n", "// chat.mjs\nimport OpenAI from 'openai'\nconst openai = new OpenAI(), body = { messages: [{ content: 'a 1 0' }] }\n"),
    ("  } catch (cause)", "    yield 'end marker'\n  } catch (cause)"),
]
HTTP2 = [
    ("Fastify({", "Fastify({ http2: true,"),
    ("// hono.mjs\n", "// hono.mjs\nimport { createServer } from 'node:http2'\n"),
    ("serve({", "serve({ createServer,"),
    ("{ streamText }", "{ stream as streamText }"),  # streamText sets Transfer-Encoding, which HTTP/2 forbids.
]


def ttl(seconds):
    return "QUORLOCK_URL)", f"QUORLOCK_URL, {{ ttl: {seconds}_000 }})"


NO_EXPIRY = ttl(600)
"""Only a release can free the lock before a test times out."""
LONG_WAIT = ("wait: 1_000", "wait: 60_000")


@pytest.fixture
def url(bed):
    return bed.server()


@pytest.fixture
def port():
    return free_port()


@pytest.fixture
def serve(main, start, tmp_path, port, vendor):
    def serve(*changes):
        shutil.copy(Path(__file__).with_name("work") / "model.mjs", tmp_path)
        write_page(PAGE, tmp_path, port, changes)
        server = start("node", main, **vendor.environment())
        eventually(lambda: socket.create_connection(("127.0.0.1", port)), server.__repr__).close()
        return server

    return serve


@pytest.fixture
def call(port, stack):
    """Sends a request, and returns its connection."""

    def call(chat=LOCK, method="POST"):
        connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)))
        connection.request(method, f"/{chat}")
        return connection

    return call


@pytest.fixture
def http2_caller(start, port):
    return lambda: start("node", Path(__file__).with_name("work") / "http2_caller.mjs", f"http://127.0.0.1:{port}", f"/{LOCK}")


def hang_up(connection):
    connection.sock.shutdown(socket.SHUT_RDWR)
    connection.close()


def first_word(server, connection):
    server.type("first\n")
    response = connection.getresponse()
    assert (response.status, response.readline()) == (200, b"first\n")
    return response


def rest_of(response):
    try:
        return response.read()
    except http.client.IncompleteRead as cut:
        return cut.partial


def assert_recovers(server, client, call):
    """The model has stopped, the lock becomes free, and the next caller gets a whole reply."""
    server.expect("stopped")
    eventually(lambda: not client.inspect(LOCK).held, server.__repr__)
    response = first_word(server, call())
    server.type("end\n")
    assert response.read() == b""


@both_servers
def test_a_busy_chat_is_a_409_and_another_chat_is_served(serve, call, client, port):
    serve()
    with client.lock(LOCK):
        assert call().getresponse().status == 409
        assert call("chats/7").getresponse().read() == b"Hello\nworld\n"
    assert fetch(port, "/missing") == 404


@both_servers
def test_the_lock_is_held_until_the_stream_ends(serve, call, client):
    server = serve(*DRIVEN, NO_EXPIRY)
    response = first_word(server, call())
    assert call().getresponse().status == 409
    server.type("second\nend\n")
    assert response.read() == b"second\n"
    assert_recovers(server, client, call)


def serve_with_grants_paused(serve, bed, *changes):
    announced = ("  for (const signal", "  locks.ping().then(() => console.log('connected'))\n  for (const signal")
    server = serve(ENDLESS, announced, NO_EXPIRY, ("ttl: 600_000", "ttl: 600_000, serverTimeout: 60_000"), LONG_WAIT, *changes)
    server.expect("connected")
    bed.cmd(0, "CLIENT", "PAUSE", 60_000, "WRITE")


@both_servers
def test_a_disconnect_before_the_lock_is_granted_frees_it(serve, call, client, bed, port):
    serve_with_grants_paused(serve, bed)
    connection = call()
    eventually(lambda: "blocked_clients:1" in bed.cmd(0, "INFO", "clients"))
    hang_up(connection)
    assert fetch(port, "/missing") == 404  # By now, the server has seen the disconnect.
    bed.cmd(0, "CLIENT", "UNPAUSE")
    eventually(lambda: bed.cmd(0, "KEYS", f"*{LOCK}*"))  # A grant leaves its fencing token.
    client.acquire(LOCK).release()
    assert call().getresponse().status == 200


@both_servers
@pytest.mark.parametrize("words", [0, 1])
def test_a_disconnect_frees_the_lock_after_the_running_step(words, serve, call, client):
    server = serve(*DRIVEN, NO_EXPIRY)
    connection = call()
    if words:
        first_word(server, connection)
    server.expect(f"(thinking.*){{{words + 1}}}")
    hang_up(connection)
    for _ in range(2):
        assert call().getresponse().status == 409
    server.type("flood\n")
    assert_recovers(server, client, call)


def stall(server, connection):
    """Lets the model fill the buffers of a caller who does not read."""
    server.type("flood\n")
    assert connection.getresponse().status == 200
    time.sleep(2)


@both_servers
def test_a_disconnect_behind_a_stalled_stream_frees_the_lock(serve, call, client):
    server = serve(*DRIVEN, NO_EXPIRY)
    stall(server, connection := call())
    assert client.inspect(LOCK).held
    hang_up(connection)
    assert_recovers(server, client, call)


@both_servers
def test_max_hold_frees_the_lock_of_a_caller_who_stops_reading(serve, call, client):
    server = serve(*DRIVEN, ttl(3), ("maxHold: 600_000", "maxHold: 5_000"))
    stall(server, call())
    eventually(lambda: not client.inspect(LOCK).held)


@both_servers
@pytest.mark.parametrize("words", [0, 1])
def test_no_word_is_sent_after_a_loss(words, serve, call, client):
    announced = ("answer(lease, signal) {\n", "answer(lease, signal) {\n  signal.addEventListener('abort', () => console.log('aborted'))\n")
    server = serve(*DRIVEN, ttl(6), announced)
    connection = call()
    response = first_word(server, connection) if words else None
    server.expect("thinking")
    client.break_lock(LOCK)
    server.expect("aborted")
    server.type("late\n")
    response = response or connection.getresponse()
    rest = rest_of(response)
    assert rest == b"" or (response.status == 500 and b"late" not in rest)
    assert_recovers(server, client, call)


@both_servers
@pytest.mark.parametrize("words", [0, 1])
def test_a_disconnect_aborts_the_models_request_and_frees_the_lock(words, serve, call, client, vendor):
    if not words:
        vendor.replying.clear()
    server = serve(*WITH_SDK, NO_EXPIRY)
    connection = call()
    eventually(lambda: vendor.accepted, server.__repr__)
    if words:
        assert connection.getresponse().readline() == b"first\n"
    hang_up(connection)
    assert vendor.aborted.wait(60)
    eventually(lambda: not client.inspect(LOCK).held, server.__repr__)
    server.process.terminate()
    assert "Error" not in repr(server.exits())


@both_servers
def test_a_loss_aborts_the_models_request_and_sends_no_end_marker(serve, call, client, vendor):
    serve(*WITH_SDK, ttl(6))
    response = call().getresponse()
    assert response.readline() == b"first\n"
    client.break_lock(LOCK)
    assert vendor.aborted.wait(60)
    assert rest_of(response) == b""
    assert call().getresponse().status == 200


@both_servers
def test_a_vendors_error_is_logged_and_does_not_reach_the_caller(main, serve, call, client, vendor):
    vendor.failures.append(401)
    server = serve(*WITH_SDK, NO_EXPIRY)
    response = call().getresponse()
    assert response.status == {"fastify.mjs": 500, "hono.mjs": 200}[main]  # Hono has sent its status before the model begins.
    assert not re.search(b"secret|end marker", rest_of(response))
    server.expect("the vendor's secret")
    eventually(lambda: not client.inspect(LOCK).held)


OTHER_ROUTE = {
    "fastify.mjs": "app.post('/login', async () => { throw Object.assign(new Error('log in'), { status: 401, headers }) })",
    "hono.mjs": "app.post('/login', () => { throw new HTTPException(401, { res: new Response('log in', { headers }) }) })",
}


@both_servers
def test_the_errors_of_other_routes_are_left_to_the_framework(main, serve, call):
    route = f"import {{ HTTPException }} from 'hono/http-exception'\nconst headers = {{ 'WWW-Authenticate': 'Basic' }}\n{OTHER_ROUTE[main]}\n"
    serve(("app.post(", route + "app.post("))
    response = call("login").getresponse()
    assert (response.status, response.getheader("WWW-Authenticate")) == (401, "Basic") and b"log in" in response.read()


@both_servers
def test_a_message_that_overtakes_the_last_replys_release_is_served(serve, call, client):
    """The lease stands for another instance, whose reply has ended."""
    serve()
    lease = client.acquire(LOCK)
    connection = call()
    eventually(lambda: client.inspect(LOCK).waiters)
    lease.release()
    assert connection.getresponse().read() == b"Hello\nworld\n"


@pytest.mark.parametrize("main", ["fastify.mjs"])
def test_fastify_frees_the_lock_of_a_returned_value_after_a_disconnect(serve, call, client, port):
    route = """
app.addHook('onSend', (request, reply, payload) => new Promise((resolve) => setTimeout(resolve, 5, payload)))
app.post('/chats/42', { errorHandler }, () =>
  locks.withLock('chats/42', options, async (lease) => {
    const words = []
    for await (const word of answer(lease, lease.signal)) words.push(word)
    return words
  }))
"""
    server = serve(*DRIVEN, NO_EXPIRY, ("await app.listen", route + "await app.listen"))
    connection = call()
    server.expect("thinking")
    hang_up(connection)
    assert call().getresponse().status == 409
    server.type("end\n")
    eventually(lambda: not client.inspect(LOCK).held, server.__repr__)
    server.type("word\nend\n")
    assert call().getresponse().read() == b'["word\\n"]'


def assert_granted_and_freed(client, bed):
    eventually(lambda: bed.cmd(0, "KEYS", f"*{LOCK}*"))  # A grant leaves its fencing token.
    eventually(lambda: not client.inspect(LOCK).held)


@both_servers
def test_an_http2_cancel_before_the_lock_is_granted_frees_it(serve, http2_caller, client, bed):
    serve_with_grants_paused(serve, bed, *HTTP2)
    caller = http2_caller()
    eventually(lambda: "blocked_clients:1" in bed.cmd(0, "INFO", "clients"))
    caller.type("cancel\n")
    caller.expect("cancelled")
    bed.cmd(0, "CLIENT", "UNPAUSE")
    assert_granted_and_freed(client, bed)


@both_servers
@pytest.mark.parametrize("cancel", [False, True])
def test_an_http2_stream_holds_the_lock_until_its_last_step_ends(cancel, serve, http2_caller, client, bed):
    server = serve(*DRIVEN, NO_EXPIRY, *HTTP2)
    caller = http2_caller()
    server.type("first\n")
    caller.expect("first")
    server.expect("(thinking.*){2}")
    if cancel:
        caller.type("cancel\n")
        caller.expect("cancelled")
    http2_caller().expect("status 409")
    server.type("flood\n" if cancel else "second\nend\n")
    server.expect("stopped")
    if not cancel:
        caller.expect("second.*complete")
    assert_granted_and_freed(client, bed)


@pytest.mark.parametrize("main", ["hono.mjs"])
def test_hono_frees_the_lock_after_a_head_request(serve, call, client, bed):
    serve(ENDLESS, NO_EXPIRY, ("app.post", "app.get"))
    assert call(method="HEAD").getresponse().status == 200
    assert_granted_and_freed(client, bed)


@pytest.mark.parametrize("main", ["hono.mjs"])
def test_hono_frees_the_lock_of_a_stream_that_nobody_reads(serve, call, client, bed):
    """A failing middleware drops the stream. So do Hono 4.9 for HEAD, and @hono/node-server 1 after an early disconnect."""
    failing = "new Hono().use(async (context, next) => { await next(); throw new Error('middleware') })"
    serve(ENDLESS, NO_EXPIRY, ("new Hono()", failing))
    assert call().getresponse().status == 500
    assert_granted_and_freed(client, bed)


@both_servers
def test_a_keep_alive_caller_does_not_hold_up_the_exit_after_its_stream(serve, call):
    announced = ("() => Promise.all([server.close(),", "() => Promise.all([server.close(), setTimeout(console.log, 500, 'closing'),")
    server = serve(*DRIVEN, announced, ("// chat.mjs\n", "// chat.mjs\nprocess.stdin.unref()\n"))
    response = first_word(server, call())
    server.process.terminate()
    server.expect("closing")
    server.type("second\nend\n")
    assert response.read() == b"second\n"
    assert server.process.wait(40) == 0  # Fastify's default keeps the connection for 72 s.
