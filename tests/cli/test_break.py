"""`quorlock break`."""

import pytest
import quorlock

from .helpers import each_build


@each_build
def test_break_asks_for_confirmation_and_prints_the_fence(cli, client):
    def open_prompt():
        question = cli("break", "job", terminal=True)
        question.expect(r"\[y/N\]")
        return question

    with client.lock("job") as lease:
        assert "--yes" in cli("break", "job").exits(64).err
        no, late = open_prompt(), open_prompt()
        no.type("\n")
        no.exits(1)
    lease = client.acquire("job")
    late.type("y\n")
    assert "changed hands" in late.exits(1).out
    yes = open_prompt()
    yes.type(" Yes \n")
    assert lease.fence < int(yes.exits().out.split()[-1]) < int(cli("break", "job", "-y").exits().out)
    with pytest.raises(quorlock.LockLostError):
        lease.confirm()
