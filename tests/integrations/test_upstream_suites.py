"""The lock tests of redis-py and django-redis pass with the drop-in, and celery-once works with it."""

import itertools
import re
import tarfile
from importlib.metadata import version
from pathlib import Path

import celery
import celery_once
import celery_once.backends.redis
import pytest
import redis
from manual import pages
from quorlock.compat.redis_lock import Lock

pytestmark = pytest.mark.slow

EXPECTED_FAILURES = {
    # These patch the clock in redis-py's module and count its sleeps. The drop-in waits in a queue instead.
    "test_blocking_timeout",
    "test_context_manager_blocking_timeout",
    "test_acquire_sleep_overrides_constructor_sleep",
    "test_blocking_timeout_sleep_overrides_constructor_sleep",
    # The drop-in's token is no UUID, because it starts with its client's ID.
    "test_default_token_is_random_uuid4",
}


def test_the_lock_tests_of_redis_py_pass(start, url, tmp_path):
    start("pip", "download", "--no-deps", "--no-binary=redis", f"redis=={redis.__version__}").exits()
    with tarfile.open(next(tmp_path.glob("redis-*.tar.gz"))) as source:
        source.extractall(tmp_path, [file for file in source if file.name.split("/")[1] != "redis"], filter="data")
    files = [f"redis-{redis.__version__}/tests/{folder}test_lock.py" for folder in ("", "test_asyncio/")]
    where = [f"--redis-url={url}", f"--redis-mod-url={url}"]
    out = start("pytest", "-q", "-p", "redis_py_plugin", "--tb=line", *where, *files, PYTHONPATH=str(Path(__file__).parent)).exits(1).out
    assert set(re.findall(r"^(?:FAILED|ERROR) \S+::(\w+)", out, re.MULTILINE)) <= EXPECTED_FAILURES, out
    assert "11 failed, 117 passed" in out, out


def test_the_lock_tests_of_django_redis_pass(start, url, tmp_path, bed):
    start("pip", "download", "--no-deps", "--no-binary=django-redis", f"django-redis=={version('django-redis')}").exits()
    with tarfile.open(next(tmp_path.glob("django_redis-*.tar.gz"))) as source:
        source.extractall(tmp_path, [file for file in source if "/tests/" in file.name], filter="data")
    folder = tmp_path / f"django_redis-{version('django-redis')}"
    recipe = pages.block("python fragment", "CACHES = ")
    (folder / "tests/settings/sqlite.py").write_text(f"import os\n{recipe}")
    tests = [f"{folder}/tests/test_backend.py::TestDjangoRedisCache::test_lock{end}[sqlite]" for end in ("", "_not_blocking", "_released_by_thread")]
    bed.ask("monitor", 0, "start")
    assert "3 passed" in start("pytest", "-q", *tests, REDIS_URL=url).exits().out
    assert sum(words[1] == "SET" and words[2] == "lock:{:1:foobar}:fence:fence" for words in bed.commands(0)) >= 3, "the drop-in acquired the locks"


def test_celery_once_shares_its_locks_with_the_drop_in(url, r, monkeypatch):
    """The package of celery-once has no tests."""
    monkeypatch.setattr(celery_once.backends.redis, "redis", None)
    app = celery.Celery(broker="memory://", set_as_current=False)
    app.conf.ONCE = {"backend": "celery_once.backends.Redis", "settings": {"url": url, "default_timeout": 60}}

    @app.task(base=celery_once.QueueOnce, name="report", shared=False)
    def report(filters):
        pass

    for first, second in itertools.permutations([Lock, redis.lock.Lock]):
        for filters in ({}, list(range(400)), "plain"):
            monkeypatch.setattr(celery_once.backends.redis, "Lock", first)
            report.delay(filters)
            monkeypatch.setattr(celery_once.backends.redis, "Lock", second)
            with pytest.raises(celery_once.AlreadyQueued):
                report.delay(filters)
            assert r.exists(key := report.get_key([filters]))
            report.apply([filters])
            assert not r.exists(key)
