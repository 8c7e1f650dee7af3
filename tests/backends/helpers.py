"""What the tests of the backends other than Redis share. Their fixtures are in conftest.py."""

import os

import pytest
from stores import KINDS

KEY = "lock:{job}"


def on(*kinds):
    return pytest.mark.parametrize("kind", [pytest.param(kind, marks=pytest.mark.xdist_group(kind)) for kind in kinds or KINDS])


def does_everything(client, queue):
    with client.lock("job"):
        waiter = queue(client)
    assert client.inspect(waiter.result().name).holder.pid == os.getpid()
    client.break_lock("job")
    assert client.run_once("job", keep=60).run(lambda lease: lease.extend(90)) > 0
