"""Helpers for the tests of ZooKeeper."""

from ..helpers import KEY

HOLD = """import os, sys, quorlock
lease = quorlock.Client(os.environ["QUORLOCK_URL"]).acquire("job", ttl=float(sys.argv[1]))
print("held")
input()"""
"""A program that holds the lock `job`. Its argument is the TTL."""


def url_of_members(ensemble, *members):
    return ensemble.url.replace(",".join(ensemble.hosts), ",".join(ensemble.hosts[member] for member in members))


def lock_nodes(server):
    """Returns the paths of the holder nodes and queue nodes of the lock `job`."""
    return server.nodes(server.path(KEY).removeprefix(server.CHROOT))


def edit_ttl(server, path, ttl_ms):
    """To other clients, this looks like a jump of the server's clock."""
    with server.admin() as nodes:
        nodes.set(path, f"{ttl_ms} ".encode() + nodes.get(path)[0].partition(b" ")[2])
