"""Two instances of the shop sell 100 items to 1,000 concurrent buyers, while one instance freezes and Redis loses its data.

Usage: sale.py JAR TESTBED [--unfenced]. `make shop` builds both and runs this. A fenced sale fails unless exactly 100 are sold.
"""

import argparse
import signal
import socket
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from urllib.parse import urlsplit

ITEMS, BUYERS = 100, 1000
COUPON_USES = 30
"""As in schema.sql."""
TTL = 3
"""As in application.properties."""
ARRIVAL_INTERVAL = 0.015
"""Buyers arrive much faster than the shop sells, and some of them just after a flush."""
HANG_LIMIT = 300


def until(description: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + HANG_LIMIT
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {description}")
        time.sleep(0.02)


class Server:
    """Redis or PostgreSQL on a free loopback port, through the testbed."""

    def __init__(self, stack: ExitStack, *command: str) -> None:
        self._process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        self.url = self.ask("servers 1")

    def ask(self, line: str) -> str:
        assert self._process.stdin and self._process.stdout
        print(line, file=self._process.stdin, flush=True)
        status, _, answer = self._process.stdout.readline().strip().partition(" ")
        assert status == "ok", f"{line}: {answer}"
        return str(answer)


class Instance:
    """One process of the shop. Its log is beside the jar."""

    def __init__(self, stack: ExitStack, name: str, jar: Path, redis: Server, database: Server) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self._port = free.getsockname()[1]
        url = urlsplit(database.url)
        options = {
            "server.address": "127.0.0.1",
            "server.port": self._port,
            "quorlock.url": redis.url,
            "quorlock.label": name,
            "spring.datasource.url": f"jdbc:postgresql://{url.hostname}:{url.port}{url.path}?user={url.username}&password={url.password}",
        }
        command = ["java", "-XX:TieredStopAtLevel=1", "-jar", str(jar), *(f"--{key}={value}" for key, value in options.items())]
        self.name, log = name, jar.with_name(f"{name}.log")
        self.process = stack.enter_context(subprocess.Popen(command, stdout=stack.enter_context(log.open("w")), stderr=subprocess.STDOUT))
        stack.callback(self.process.kill)
        until(f"{name} has started", lambda: self.process.poll() is not None or self.request("GET", "/sold") is not None)
        assert self.process.poll() is None, f"{name} has exited: see {log}"

    def sold(self) -> int:
        return int(self.request("GET", "/sold") or 0)

    def await_sold(self, count: int) -> None:
        until(f"{count} are sold", lambda: self.sold() >= count)

    def request(self, method: str, path: str) -> str | None:
        """Returns None after an error."""
        with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", self._port, timeout=HANG_LIMIT)) as connection:
            connection.request(method, path)
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        return None

    def freeze_as_holder(self, redis: Server) -> None:
        def holds() -> bool:
            return redis.ask("label 0 lock:{stock/1}") == f'"{self.name}"'

        def try_to_freeze() -> bool:
            if not holds():
                return False
            time.sleep(0.04)  # It has read the stock by then.
            self.process.send_signal(signal.SIGSTOP)
            if not (is_holder := holds()):
                self.thaw()
            return is_holder

        until(f"{self.name} holds the lock", try_to_freeze)

    def thaw(self) -> None:
        self.process.send_signal(signal.SIGCONT)


def buy(buyer: int, instances: list[Instance], fenced: bool) -> tuple[bool, int]:
    """Returns whether the buyer got an item, and how often it has retried."""
    time.sleep(buyer * ARRIVAL_INTERVAL)
    for retries in range(20):
        if (answer := instances[(buyer + retries) % 2].request("POST", f"/buy?buyer={buyer}&fenced={fenced}")) is not None:
            return answer == "true", retries
        time.sleep(0.5)
    raise TimeoutError(f"buyer {buyer} got no answer")


def redeem(buyer: int, instances: list[Instance]) -> str | None:
    return instances[buyer % 2].request("POST", f"/redeem{'-after-lookup' if buyer % 4 < 2 else ''}?code=WELCOME")


def inject_faults(instance: Instance, other: Instance, redis: Server) -> None:
    for count in (5, 10, 15, 20, 25):
        other.await_sold(count)
        redis.ask("flush 0")
    print("Redis loses its keys five times")
    other.await_sold(40)
    instance.freeze_as_holder(redis)
    print(f"{instance.name} freezes for {2 * TTL} s while it holds the lock, whose TTL is {TTL} s")
    time.sleep(2 * TTL)
    instance.thaw()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jar", type=Path)
    parser.add_argument("testbed")
    parser.add_argument("--unfenced", action="store_true")
    options = parser.parse_args()
    with ThreadPoolExecutor(BUYERS) as buyers, ExitStack() as stack:
        redis, database = Server(stack, options.testbed), Server(stack, options.testbed, "postgresql")
        instances = [Instance(stack, name, options.jar, redis, database) for name in ("shop-1", "shop-2")]
        redeemed = Counter(buyers.map(lambda buyer: redeem(buyer, instances), range(2 * COUPON_USES)))
        print(f"a coupon for {COUPON_USES} buyers was accepted {redeemed['true']} times, with {redeemed[None]} errors")
        if redeemed != {"true": COUPON_USES, "false": COUPON_USES}:
            return 1
        print(f"{BUYERS} buyers want {ITEMS} items, {'without' if options.unfenced else 'with'} fenced = true")
        results = [buyers.submit(buy, buyer, instances, not options.unfenced) for buyer in range(BUYERS)]
        inject_faults(instances[0], instances[1], redis)
        served = Counter(result.result()[0] for result in results)
        retries, orders = sum(result.result()[1] for result in results), instances[1].sold()
    print(f"sold: {orders}; buyers with an item: {served[True]}, without: {served[False]}; retries: {retries}")
    return 0 if options.unfenced or orders == served[True] == ITEMS else 1


if __name__ == "__main__":
    sys.exit(main())
