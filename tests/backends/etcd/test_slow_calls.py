"""Calls that outlast their timeout."""

import base64
import contextlib
import threading
import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends
from stores import freeze

from ..helpers import KEY
from .fake_server import DATA, response
from .support import FRAME_HEADER, FrameProxy

pytestmark = on_backends("etcd")
PERMISSION_DENIED = 7


class SlowMember(FrameProxy):
    """Connections after the first wait for `accepts_logins`."""

    def __init__(self, etcd):
        self.accepts_logins, self.first_has_closed = threading.Event(), threading.Event()
        super().__init__(etcd)

    def serve(self, client):
        if self.connections > 1:
            self.accepts_logins.wait()
        try:
            super().serve(client)
        finally:
            self.first_has_closed.set()


class MemberThatDeniesItsStatus(SlowMember):
    """As etcd 3.6.0 does for any user but root."""

    def on_request(self, link, message):
        # Only the status request has no fields.
        if message[3] == DATA and message[FRAME_HEADER:] == bytes(5):
            link.client.sendall(response(int.from_bytes(message[5:FRAME_HEADER]), PERMISSION_DENIED))
        else:
            super().on_request(link, message)


@pytest.fixture
def member(server, stack, request):
    member = stack.enter_context(contextlib.closing(getattr(request, "param", SlowMember)(server)))
    stack.callback(member.accepts_logins.set)
    return member


@pytest.fixture
def client(member, connect_with_defaults):
    """A client that has found the member to be fast."""
    client = connect_with_defaults(member.url)
    client.acquire("other", wait=40).release()
    return client


@pytest.mark.parametrize("member", [SlowMember, MemberThatDeniesItsStatus], indirect=True)
def test_an_overdue_call_that_ends_before_the_login_keeps_its_connection(member, client):
    lease = client.acquire("job", ttl=300, wait=40)
    member.before[KEY.encode()] = lambda: eventually(lambda: member.connections > 1)
    with pytest.raises(quorlock.UnavailableError):
        lease.extend()
    lease.release()
    assert member.connections > 1 and not member.first_has_closed.is_set()


@pytest.mark.slow
def test_the_login_continues_when_the_overdue_call_is_abandoned(member, client):
    lease = client.acquire("job", ttl=300, wait=40)
    member.before[KEY.encode()] = member.first_has_closed.wait
    with pytest.raises(quorlock.UnavailableError):
        lease.extend()
    eventually(lambda: member.connections > 1)
    assert not member.first_has_closed.is_set()
    eventually(member.first_has_closed.is_set)
    member.accepts_logins.set()
    assert client.acquire("other", wait=40).held
    assert member.connections == 2


def test_a_waiter_uses_the_late_result_of_its_call(server, member, client, connect, pool):
    holder = connect().acquire("job")
    waiter = pool.submit(client.acquire, "job", wait=40)
    eventually(lambda: server.waiting(KEY))
    # Only the waiter's write has its own holder key. Its watch, which may not have begun yet, has the present holder's.
    (entry,) = server.places(KEY, "w", "x")
    member.before[base64.b64decode(entry["key"]).replace(b"/w", b"/h")] = lambda: eventually(lambda: member.connections > 1)
    holder.release()
    assert waiter.result().held
    assert member.connections > 1 and [it.failures for it in client.stats().servers] == [0]


@pytest.mark.slow
@pytest.mark.parametrize("wait", [12, 13.5], ids=["while it runs", "after it is abandoned"])
def test_a_wait_that_ends_after_a_call_became_late_is_unavailable(wait, server, member, client, connect, pool):
    holder, began = connect().acquire("job"), time.monotonic()
    waiter = pool.submit(client.acquire, "job", wait=wait)
    eventually(lambda: server.waiting(KEY))
    # The call that the release causes is late 1 s after it, and is abandoned 6 s after it.
    eventually(lambda: time.monotonic() > began + 7)
    member.before[KEY.encode()] = member.accepts_logins.wait
    holder.release()
    with pytest.raises(quorlock.UnavailableError):
        waiter.result()


def test_a_call_to_a_frozen_member_is_abandoned_without_waiting_for_a_login(start_server, stack, connect_with_defaults):
    etcd = start_server()
    member = stack.enter_context(contextlib.closing(SlowMember(etcd)))
    stack.callback(member.accepts_logins.set)
    client = connect_with_defaults(member.url)
    client.acquire("other", wait=40).release()
    freeze(etcd.members[0].pid)
    with pytest.raises(quorlock.UnavailableError):
        client.inspect("job")
    eventually(member.first_has_closed.is_set)
    assert member.connections == 1
