import pytest
from databases import HOST, free_port
from stores import PROGRAMS


@pytest.fixture
def grpc_proxy(start):
    """Starts etcd's gRPC proxy in front of a server, and returns its address."""

    def grpc_proxy(etcd):
        address = f"{HOST}:{free_port()}"
        options = [f"--endpoints={etcd.hosts[0]}", f"--listen-addr={address}", f"--advertise-client-url={address}"]
        start(PROGRAMS / "bin/etcd", "grpc-proxy", "start", *options)
        return address

    return grpc_proxy
