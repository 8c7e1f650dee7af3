"""What quorlock has to reach."""
import operator

AT_MOST, AT_LEAST, BELOW = operator.le, operator.ge, operator.lt
SIGN = {AT_MOST: "<=", AT_LEAST: ">=", BELOW: "<"}

CORRECT = (("failed", "failed", AT_MOST, 0), ("violations", "violations", AT_MOST, 0))
NOBODY_STARVES = ("starved", "starved", AT_MOST, 0)
FOUR_COMMANDS = ("commands/handoff", "sent_per_handover", AT_MOST, 4.0)
VALID_JAVA_RUN = (("JVMs not warmed up", "cold_jvms", AT_MOST, 0), *CORRECT)
ALL_SERVED = (("not served", "unserved", AT_MOST, 0), ("leases lost", "lost", AT_MOST, 0), ("failed", "failed", AT_MOST, 0))
# With the largest crowd, as multiples of a smaller one. The margin is for periodic checks, which depend on timing.
SAME_REQUESTS = (("idle requests", "idle_x", AT_MOST, 1.25), ("requests per grant", "requests_x", AT_MOST, 1.25), *ALL_SERVED)

# By metric, or by metric and peer: the label, the figure's key, and the bound.
AIMS = {
    "startup quorlock-cli-wheel": (("x the bare interpreter", "interpreter_x", AT_MOST, 3),),
    "M1 quorlock-node": (("x redlock", "redlock_x", BELOW, 1),),
    # The cost of one lease, as a multiple of that with a tenth as many leases. Linear growth is 1, and quadratic growth is 10.
    "many-leases": (("failed releases", "failed", AT_MOST, 0), *(
        (label, f"{key}_growth", AT_MOST, 1.5) for label, key in (
            ("client CPU", "client_cores"), ("memory", "memory_mb"), ("commands", "commands_s"), ("server CPU", "server_cores")))),
    "M2drain": (FOUR_COMMANDS, ("tau", "tau", AT_LEAST, 0.995), *CORRECT),
    "M2loop": (NOBODY_STARVES, ("Jain", "jain", AT_LEAST, 0.98), *CORRECT),
    "M2one": CORRECT[:1],
    "M2scale": (FOUR_COMMANDS, *CORRECT),
    "M4": (NOBODY_STARVES, *CORRECT),
    "atomic eval": tuple((f"{way} x fenced_update", f"{way}_fenced_x", AT_MOST, 1) for way in ("blocking", "async")),
    "article": CORRECT,
    "latency": CORRECT,
    # As multiples of the best of Redisson's three locks.
    "java pair": (("x Redisson", "pair_us_x", AT_MOST, 1), *VALID_JAVA_RUN),
    "java handoff": (("one waiter x Redisson", "handoff_us_x", AT_MOST, 1), ("100 waiters x Redisson", "queue_handoff_us_x", AT_MOST, 1),
                     *VALID_JAVA_RUN),
    "java commands": (("x Redisson", "commands_x", BELOW, 1), *CORRECT),
    # The status of 10,000 locks, with a round trip of 20 ms.
    "status": (("seconds", "seconds", AT_MOST, 5),),
    # crowds.py. Each grant on ZooKeeper lists the whole queue, so its bytes grow.
    "crowds backends": (("bytes per grant", "bytes_x", AT_MOST, 1.25), *SAME_REQUESTS),
    "crowds ZooKeeper": SAME_REQUESTS,
    "crowds order": (("out of order", "out_of_order", AT_MOST, 0), ("commands per waiter", "commands", AT_MOST, 3.2), *ALL_SERVED),
    "crowds locks": ALL_SERVED,
    "crowds restart": ALL_SERVED,
}


def missed(metric, figures):
    """The aims that were not reached, as texts. A figure that is not there is not reached."""
    for name, key, reached, bound in AIMS[metric]:
        value = figures.get(key)
        if value is None or not reached(value, bound):
            yield f"{name} {'?' if value is None else f'{value:.4g}'}, aim {SIGN[reached]} {bound:.4g}"


def verdict(metric: str, figures: dict) -> str:
    """Return the table cell for a metric's aims, which is empty if it has none."""
    if metric not in AIMS:
        return ""
    problems = "; ".join(missed(metric, figures))
    return f"missed: {problems}" if problems else "met"
