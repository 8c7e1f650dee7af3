"""A password after a wrong separator becomes part of a host, user or database. It is masked, and a URL that can work does."""

import pytest
import quorlock
from shared_fixtures import on_backends

from .helpers import assert_refused


@on_backends("postgresql", "mysql")
@pytest.mark.parametrize("tail", ["&password=", ";Pwd=", "?user=app;password=", "?user=app?password="])
def test_a_server_does_not_echo_it(connect, url, tail, caplog):
    caplog.set_level("DEBUG")
    with connect(f"{url}{tail}a,'\"s3cret") as client, pytest.raises(quorlock.ServerRefusedError) as refused:
        client.acquire("job")
    assert "s3cret" not in f"{client!r} {refused.value} {vars(refused.value)} {caplog.text}"
    assert "=***" in str(refused.value) or "may not exist" in str(refused.value)


@on_backends(slow=["etcd", "mysql", "zookeeper"])
def test_the_other_hosts_are_used(connect, url, server, caplog):
    address = f"127.0.0.1:{server.port}"
    with connect(url.replace(address, f"password=a,s3cret,{address}")) as client:
        assert client.acquire("job").release()
    assert "password=***" in repr(client) and "s3cret" not in repr(client) + caplog.text


@on_backends("zookeeper")
def test_a_chroot_with_a_password_works_and_is_masked(connect, url, server):
    assert connect(f"{url}/a;password=s3cret").acquire("job").release()
    assert_refused(connect(server.url_of("app;pwd=s3cret") + "/a;password=s3cret"), r"pwd=\*\*\*.*/a;password=\*\*\*")
