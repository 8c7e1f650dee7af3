"""CPU placement: whether the clients share a core with the server, which can change a round trip's time severalfold."""
import contextlib
import os
from collections.abc import Iterator, Sequence

CORES = sorted(os.sched_getaffinity(0))
# The server always runs on the first core. These are the clients' cores, by the name of the placement.
CLIENT_CORES = dict(zip(("shared", "separate"), CORES, strict=False))


def set_affinity(pid: int, cores: Sequence[int]) -> None:
    """Restrict every thread of a process to these cores. New threads inherit the setting."""
    done: set[str] = set()
    # A thread that still has the old setting can start another one meanwhile.
    while threads := set(os.listdir(f"/proc/{pid}/task")) - done:
        for thread in threads:
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), cores)
        done |= threads


@contextlib.contextmanager
def placed(placement: str, server: int, clients: Sequence[int]) -> Iterator[None]:
    """Pin the processes with these PIDs while the block runs. They must be children that have not been reaped."""
    try:
        set_affinity(server, CORES[:1])
        for client in clients:
            set_affinity(client, [CLIENT_CORES[placement]])
        yield
    finally:
        for pid in (server, *clients):
            with contextlib.suppress(FileNotFoundError):  # A worker that died in the block is gone.
                set_affinity(pid, CORES)
