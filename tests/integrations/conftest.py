import pytest
import redis


@pytest.fixture
def r(url):
    """A redis-py client, under the name that redis-py's documentation uses."""
    return redis.Redis.from_url(url)
