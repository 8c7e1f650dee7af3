"""The cost of the Python layer, counted in function calls, which do not depend on the machine."""

import gc
import os
import sys
from collections.abc import Callable
from types import FrameType

import pytest

import quorlock
from quorlock import _blocks

PACKAGE = os.path.dirname(quorlock.__file__)
# These run only while greenlet is imported, or when a server is slow.
OPTIONAL = ("hub", "breathe")


def calls(work: Callable[[], object], depth: int) -> list[str]:
    """Run `work` below `depth` more frames, and return the names of the package's Python functions that it calls."""
    if depth:
        return calls(work, depth - 1)
    names: list[str] = []

    def record(frame: FrameType, event: str, _: object) -> None:
        if event == "call" and frame.f_code.co_filename.startswith(PACKAGE):
            caller = frame.f_back
            if frame.f_code.co_name not in OPTIONAL and (caller is None or caller.f_code.co_name not in OPTIONAL):
                names.append(frame.f_code.co_name)

    # Finalizers of earlier tests' clients must not run in between.
    gc.disable()
    previous = sys.getprofile()
    sys.setprofile(record)
    try:
        work()
    finally:
        sys.setprofile(previous)
        gc.enable()
    return names


@pytest.mark.parametrize("depth", [0, 100])
def test_an_uncontended_pair_makes_few_python_calls_at_any_stack_depth(
    client: quorlock.Client, depth: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Another test may have imported Django, whose transactions each acquire then looks up.
    monkeypatch.delitem(sys.modules, "django.db", raising=False)

    def block() -> None:
        with client.lock("a"):
            pass

    with client.lock("outer"):
        assert 0 < len(calls(lambda: client.acquire("a").release(), depth)) <= 9
        # Registering a block takes one more call if an abandoned block had a frame at the same address.
        assert 0 < len(calls(block, depth)) <= 25


def test_a_failed_entry_registers_no_block(client: quorlock.Client, other: quorlock.Client) -> None:
    """A leftover entry would make every later acquire of the process walk the stack."""
    lease = other.acquire("a")
    before = {place: list(blocks) for place, blocks in _blocks._blocks.items()}
    with pytest.raises(quorlock.LockBusyError), client.lock("a", wait=0):
        pass
    assert _blocks._blocks == before
    lease.release()
