"""Scheduled jobs read etcd's clock from the `Date` header of an HTTP response."""

import contextlib
import logging
import socket
import time
from email.utils import formatdate

import pytest
import quorlock
from programs import eventually
from protocol_proxy import ProtocolProxy
from shared_fixtures import on_backends

pytestmark = on_backends("etcd")

DAY = 24 * 3600
GRPC_SETTINGS = b"\0\0\0\x04\0\0\0\0\0"


class HttpInterceptor(ProtocolProxy):
    """Answers the first HTTP requests with `responses`, and forwards everything else."""

    def __init__(self, server, responses):
        self.responses = list(responses)
        super().__init__(server)

    def serve(self, client):
        if self.responses and client.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL) == b"GET ":
            client.recv(4096)
            client.sendall(self.responses.pop(0))
        else:
            super().serve(client)


@pytest.fixture
def job(server, stack, connect):
    def job(*responses):
        proxy = stack.enter_context(contextlib.closing(HttpInterceptor(server, responses)))
        return connect(proxy.url).scheduled("report", every=60)

    return job


def test_the_members_clock_decides_and_not_the_clients(job):
    yesterday = f"HTTP/1.1 200 OK\r\nDate: {formatdate(time.time() - DAY, usegmt=True)}\r\n\r\n".encode()
    with pytest.raises(quorlock.ServerRefusedError, match="ahead of the server's clock"):
        job(yesterday).run(repr)


def test_a_dropped_connection_does_not_turn_the_check_off(job):
    with pytest.raises(quorlock.ServerRefusedError, match="ahead of the server's clock"):
        job(b"", b"").at(time.time() + DAY).run(repr)


@pytest.mark.parametrize("response", [GRPC_SETTINGS, b""], ids=["settings", "closed"])
def test_jobs_run_with_a_warning_on_a_port_that_serves_only_grpc(job, response, caplog):
    with caplog.at_level(logging.WARNING, "quorlock"):
        assert job(*[response] * 100).attempt(repr).ran
        eventually(lambda: "does not serve HTTP" in caplog.text)
