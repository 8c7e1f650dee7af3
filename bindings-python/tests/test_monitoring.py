"""What a client reports about its own activity, and about the servers' locks."""

import pytest
import quorlock


def test_rate_limit_calls_are_counted(client: quorlock.Client) -> None:
    limit = client.rate_limit("a", 4, 3600, batch=2)
    assert [bool(limit.take()) for _ in range(5)] == [True] * 4 + [False]
    assert client.rate_limit_stats() == quorlock.RateLimitStats(allowed=4, denied=1, unavailable=0, refused=0, cancelled=0, waiting=0, waited=0)
    with pytest.raises(quorlock.LockBusyError):
        limit.acquire(wait=30)
    assert 0 < client.rate_limit_stats().waited < 30
    assert 'quorlock_rate_limit_calls_total{app="shop",outcome="denied"} 2\n' in client.prometheus(app="shop")
