"""The languages of features.py: their workers, and the peer of each case."""
from typing import NamedTuple

from .feature_cases import CASES


class Language(NamedTuple):
    title: str
    needs: str
    """The steps of `prepare` in run.sh."""
    ours: list[str]
    """The command line of quorlock's worker. `{CACHE}` and `{BENCH}` are substituted."""
    theirs: list[str]
    peers: dict[str, str]
    """By case. The other cases are compared with quorlock's plain lock."""
    jit_ms: int = 0
    """How long a worker runs a feature before its first row."""
    warm_up_ms: int = 50
    """How long it runs before every row."""
    callers: tuple[int, ...] = (1, 32)
    """The default numbers of concurrent callers."""

    def has(self, case: str) -> bool:
        # In the other languages, `lock` already has the shape that the peer has.
        return case != "lock-callback" or case in self.peers


def python(venv: str, module: str) -> list[str]:
    return ["env", "PYTHONPATH={BENCH}", f"{{CACHE}}/env/{venv}/bin/python", "-B", "-m", f"workers.features.{module}"]


def node(project: str, file: str) -> list[str]:
    return ["env", f"NODE_PATH={{CACHE}}/env/{project}/node_modules", "node", f"{{BENCH}}/workers/features/{file}"]


def java(libraries: str, main: str) -> list[str]:
    # The compiler threads must stay alive, so that their processor time can be read.
    flags = ["--enable-native-access=ALL-UNNAMED", "-XX:-UseDynamicNumberOfCompilerThreads"]
    return ["java", *flags, "-cp", f"{{CACHE}}/env/features-java/classes:{{CACHE}}/env/{libraries}/lib/*", main]


EVENT_LOOP_CALLERS = (1, 32, 256)
PYTHON_PEERS = {
    **dict.fromkeys(["lock", "transaction", "script"], "redis-py"),
    **dict.fromkeys(["multi-lock", "run-once", "run-once-cached"], "redis-py, by hand"),
    **dict.fromkeys(["rate-limit", "rate-limit-users"], "limits, fixed window"),
    **dict.fromkeys(["strict-limit", "strict-limit-users"], "limits, moving window"),
}
NODE_PEERS = {
    **dict.fromkeys(["lock", "semaphore", "full-semaphore"], "redis-semaphore"),
    **dict.fromkeys(["lock-callback", "multi-lock"], "redlock"),
    **dict.fromkeys(["rate-limit", "rate-limit-users"], "rate-limiter-flexible"),
    **dict.fromkeys(["run-once", "run-once-cached"], "redis-semaphore, by hand"),
    **dict.fromkeys(["transaction", "script"], "ioredis"),
}
JAVA_PEERS = {
    **{case: "Redisson" for case in CASES if case != "lock-callback"},
    **dict.fromkeys(["run-once", "run-once-cached"], "Redisson, by hand"),
    **dict.fromkeys(["transaction", "script"], "Jedis"),
}
LANGUAGES = {
    "python": Language("Python", "ours-py features-py", python("ours-py", "ours"), python("features-py", "peers"), PYTHON_PEERS),
    "asyncio": Language("asyncio", "ours-py features-py", python("ours-py", "ours_async"), python("features-py", "peers_async"), PYTHON_PEERS,
                        callers=EVENT_LOOP_CALLERS),
    "node": Language("Node.js", "ours-node features-node", node("ours-node", "ours.js"), node("features-node", "peers.js"), NODE_PEERS, 600, 150,
                     callers=EVENT_LOOP_CALLERS),
    "java": Language("Java", "ours-java features-java", java("ours-java", "Ours"), java("features-java", "Peers"), JAVA_PEERS, 2000, 300),
    "rust": Language("Rust", "ours-rust", ["{CACHE}/bin/bench-ours"], [], {}),
    "c": Language("C", "ours-c features-c", ["{CACHE}/bin/bench-features-c"], [], {}),
}
