"""What was asked for: the command line, and the peers and tests that it selects."""
import argparse
import fnmatch
import json
import os
import shutil
import sys

from .names import code_of, label

BENCH = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
TARGET = os.path.join(os.path.dirname(BENCH), "target")
METRICS = ("M1", "M2", "M3", "M4", "M5", "M6", "M7", "article", "atomic", "costs", "shares", "latency", "startup", "many-leases", "java")
CLIENTS = ("default", "tuned")
# The tests of a run without arguments, and the seconds after which each starts no further run. With on_stores.py, they must fit in 25 minutes.
TIME_LIMITS = {"M1": 160, "M2": 190, "M3": 90, "M4": 65, "M5": 65, "M6": 55, "latency": 50, "atomic": 15, "costs": 50,
               "startup": 60, "many-leases": 120, "java": 300}
DEFAULT_PEERS = "quorlock-*,threads-*,unattached-rust,rslock,redis-py,redis-py-async,python-redis-lock,redlock5,redsync,rueidislock,redislock,redisson*"

ap = argparse.ArgumentParser()
ap.add_argument("--cache", default=os.environ.get("BENCH_CACHE", os.path.join(TARGET, "bench-cache")))
ap.add_argument("--out", default=os.environ.get("BENCH_OUT", os.path.join(TARGET, "bench")))
ap.add_argument("--base-port", type=int, default=int(os.environ.get("BENCH_PORT", "0")), help="first of five ports; default: five free ones")
ap.add_argument("--lock", default=os.environ.get("BENCH_LOCK"), help="file to flock around each measured run")
ap.add_argument("--peers", help="names or patterns (quorlock-*), comma-separated; default: a selection, all with --full, quorlock-*,redisson* with --quick")
ap.add_argument("--tests", help="identifiers from bench/README.md, separated by commas; default: a selection, all with --full")
ap.add_argument("--rounds", type=int, help="rounds of the uncontended test (5); the contended tests run 3/5 or 1/5 as many")
ap.add_argument("--pairs", type=int, help="pairs per uncontended run (1000; 3000 with --full)")
ap.add_argument("--hard", type=float, help="seconds after which a worker counts as hung (5; 20 with --full)")
ap.add_argument("--full", action="store_true", help="all tests, peers and variants, with longer runs; takes hours")
ap.add_argument("--before", metavar="CACHE", help="another checkout's prepared BENCH_CACHE; its quorlock workers run as NAME-before")
ap.add_argument("--quick", action="store_true", help="a smoke test: few pairs, one round, no baseline; exits with 1 if a metric came back with an error")
ap.add_argument("--skip-done", action="store_true", help="skip the contended cases that already have results, to resume a run")
ap.add_argument("--table-only", action="store_true")
ap.add_argument("--needs", action="store_true", help="print what run.sh must prepare for this selection, and do nothing")
A = ap.parse_args()
A.cache = os.path.abspath(A.cache)
SHORT = not (A.full or A.quick)
# Runs that the user asks for explicitly are never skipped.
TIME_LIMITED = SHORT and not (A.tests or A.peers or A.rounds or A.pairs or A.hard or A.before)
A.rounds, A.pairs, A.hard = A.rounds or 5, A.pairs or (1000 if SHORT else 3000), A.hard or (5 if SHORT else 20)
if A.quick:
    A.rounds, A.pairs, A.out = 1, 100, os.path.join(A.out, "quick")  # its figures mean nothing: they go elsewhere

TTL = 10000
LOOP_MS = 1000 if SHORT else 2000
M5_TTL = 600 if A.quick else 1000 if SHORT else 2000
# The wire check must not fail because a busy machine stood still for quorlock's 50 ms.
QUICK_CFG = {"server_timeout_ms": 300} if A.quick else {}


def selected_tests():
    quick = ["M1", "M2", "M4", "M5", "atomic", "costs", "shares", "latency", "startup", "many-leases", "java"]
    default = quick if A.quick else list(TIME_LIMITS) if SHORT else METRICS
    tests = [code_of(test) for test in A.tests.split(",")] if A.tests else default
    for test in tests:
        if test not in METRICS:
            sys.exit(f"no test is called {test}; there are {', '.join(map(label, METRICS))}")
    return tests


def selected_peers():
    patterns = (A.peers or ("quorlock-*,redisson*" if A.quick else DEFAULT_PEERS if SHORT else "*")).split(",")
    for pattern in patterns:
        if not fnmatch.filter(ALL_PEERS, pattern):
            sys.exit(f"no peer is called {pattern}; there are {', '.join(ALL_PEERS)}")
    chosen = {name: peer for name, peer in ALL_PEERS.items() if any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)}
    if not shutil.which("go"):
        chosen = {name: peer for name, peer in chosen.items() if peer["needs"] != "peers-go"}
    # quorlock comes first, so that a time limit skips other libraries.
    chosen = dict(sorted(chosen.items(), key=lambda item: not item[1].get("ours")))
    floors = {} if A.quick else {
        name: {**peer, "tests": peer["floor"]} for name, peer in ALL_PEERS.items() if set(peer.get("floor", ())) & set(TESTS)}
    return {**floors, **chosen, **(earlier_peers(chosen) if A.before else {})}


def earlier_peers(chosen: dict) -> dict:
    """Return the quorlock workers of --before. They have no aims or cost limits."""
    cache, earlier = os.path.abspath(A.before), {}
    for name, peer in chosen.items():
        if peer.get("ours") and set(peer["tests"]) & set(TESTS):
            first = (peer.get("run") or peer["startup"])[0]
            program = first.format(CACHE=cache) if "{CACHE}" in first else os.path.join(cache, "env", peer["needs"])
            if not os.path.exists(program):
                sys.exit(f"--before: {program} does not exist; run the benchmark for {name} in that checkout first")
            tests = [test for test in peer["tests"] if test not in ("costs", "atomic", "many-leases")]
            earlier[f"{name}-before"] = {**peer, "ours": False, "before": cache, "tests": tests, "cfg": {"peer": name}}
    return earlier


def is_other_library(peer: str) -> bool:
    return not (PEERS[peer].get("ours") or PEERS[peer].get("before") or PEERS[peer].get("all_rounds"))


def variants(peer):
    return ["default"] if SHORT else PEERS[peer].get("variants", ["default"])


with open(os.path.join(BENCH, "peers.json")) as file:
    ALL_PEERS = {name: peer for name, peer in json.load(file).items() if name != "_"}
TESTS = selected_tests()
PEERS = selected_peers()
