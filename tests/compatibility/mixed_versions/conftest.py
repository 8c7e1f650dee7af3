"""Clients of the last release and of the working tree, on shared servers. Each test has its own name."""

import contextlib
import uuid

import pytest

from .deployments import launch
from .versions import PYTHONS, Peer, User


@pytest.fixture(scope="session")
def peers():
    with contextlib.ExitStack() as stack:
        peers = {version: stack.enter_context(contextlib.closing(Peer(version))) for version in PYTHONS}
        released, current = (peer.submit(None, "quorlock.__version__").result() for peer in peers.values())
        assert released != current, f"both environments have quorlock {current}"
        yield peers


@pytest.fixture
def deployment(shared_servers, backend):
    if backend not in shared_servers:
        shared_servers[backend] = launch(backend)
    return shared_servers[backend]


@pytest.fixture
def name():
    return f"orders/{uuid.uuid4().hex}"


@pytest.fixture
def connect(peers, deployment, exact_keys, kinds, name, stack):
    """Creates a client in a peer. Its timeouts suit a loaded machine."""

    def connect(peer, **options):
        options = {"prefix": "lock:", "exact_keys": exact_keys, "server_timeout": 5} | options
        return stack.enter_context(contextlib.closing(User(peer, name, deployment.url.split(), options)))

    return connect


@pytest.fixture(params=list(PYTHONS), ids=lambda version: f"{version}_first")
def ordered_peers(peers, request):
    """Runs a test in both directions."""
    return sorted(peers.values(), key=lambda peer: peer is not peers[request.param])


@pytest.fixture
def first(connect, ordered_peers):
    return connect(ordered_peers[0])


@pytest.fixture
def second(connect, ordered_peers):
    """A client of the version that `first` does not have."""
    return connect(ordered_peers[1])
