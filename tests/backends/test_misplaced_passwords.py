"""A password after a wrong separator would become part of a host, user, database or chroot. Such a URL is refused."""

import pytest
import quorlock
from shared_fixtures import on_backends

from .helpers import assert_refused


@on_backends("postgresql", "mysql")
@pytest.mark.parametrize("tail", ["&password=", ";Pwd=", "?user=app;password=", "?user=app?password="])
def test_it_is_refused_and_not_shown(connect, url, tail, caplog):
    caplog.set_level("DEBUG")
    with pytest.raises(quorlock.InvalidArgumentError, match="check the separator") as refused:
        connect(f"{url}{tail}a,'\"s3cret")
    assert "s3cret" not in f"{refused.value} {vars(refused.value)} {caplog.text}"


@on_backends("zookeeper")
def test_an_escaped_chroot_with_a_password_works_and_is_masked(connect, url, server):
    assert connect(f"{url}/a;password%3Ds3cret").acquire("job").release()
    assert_refused(connect(server.url_of("other") + "/a;password%3Ds3cret"), r"/a;password=\*\*\*")
