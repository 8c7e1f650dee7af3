"""URLs that would give two holders, or make two deployments share their jobs."""

import pytest
import quorlock
from shared_fixtures import on_backends

from .helpers import assert_refused


@on_backends("postgresql")
@pytest.mark.parametrize("parameter", ["schema", "currentSchema"])
def test_a_schema_needs_a_prefix(connect, url, parameter):
    with pytest.raises(quorlock.InvalidArgumentError, match="selects a schema"):
        connect(f"{url}?{parameter}=staging")
    with connect(f"{url}?{parameter}=%22PUBLIC%22").lock("job"):
        assert connect(f"{url}?{parameter}=staging", prefix="lock:").try_acquire("job") is None
        assert connect(f"{url}?{parameter}=staging", prefix="staging:").acquire("job").release()


@on_backends("etcd", "zookeeper", slow=["zookeeper"])
def test_separate_servers_are_refused_unless_one_is_gone(start_server, connect):
    first, second = start_server(), start_server()
    url = first.url.replace(first.hosts[0], f"{first.hosts[0]},{second.hosts[0]}")
    assert_refused(connect(url), "no other member")
    second.kill()
    assert connect(url).acquire("job").release()
