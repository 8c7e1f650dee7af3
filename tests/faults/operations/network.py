"""The network between the workers and the servers: one proxy for each distance and member."""

import contextlib
import itertools

from bed import Bed
from databases import HOST

ROUND_TRIPS_MS = {"near": 0, "far": 200}
NAME = "members.test"
"""The DNS name that `routes.c` resolves."""


class Network(contextlib.AbstractContextManager):
    def __init__(self, ports):
        self.bed, self.ports, self.proxies = Bed(), ports, {}
        for number, (distance, member) in enumerate(itertools.product(ROUND_TRIPS_MS, range(len(ports)))):
            self.proxies[distance, member] = number, self.bed.ask("proxy", f"{HOST}:{ports[member]}").rpartition(":")[2]
            self.bed.ask("proxy-set", number, f"delay={ROUND_TRIPS_MS[distance] // 2}")

    def __exit__(self, *_):
        self.bed.close()

    def set(self, fault, member=None):
        """Applies a `proxy-set` command of the testbed to the proxies of one member, or of all."""
        for (_, target), (number, _) in self.proxies.items():
            if member in (None, target):
                self.bed.ask("proxy-set", number, fault)

    def requests(self, distance):
        return sum(int(self.bed.ask("proxy-requests", self.proxies[distance, member][0])) for member in range(len(self.ports)))

    def environment(self, distance, named):
        """Returns the variables for `routes.c`. `NAME` gets one address for each member in `named`, all with the first one's port."""
        routes = {f"{HOST}:{port}": member for member, port in enumerate(self.ports)}
        addresses = {f"127.0.0.{11 + position}": member for position, member in enumerate(named)}
        routes |= {f"{address}:{self.ports[named[0]]}": member for address, member in addresses.items()}
        words = (f"{address}={self.proxies[distance, member][1]}" for address, member in routes.items())
        return {"ROUTES": " ".join(words), "ADDRESSES": " ".join(addresses)}
