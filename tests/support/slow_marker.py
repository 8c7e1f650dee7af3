"""A pytest plugin that completes `@pytest.mark.slow`.

It marks the slow tests in files that must stay unchanged. With `-m "not slow"` it also skips the import of modules that are slow as a whole,
because each worker would otherwise load their frameworks.
"""

import fnmatch
import re
from pathlib import Path

import pytest

BINDING_TESTS = Path(__file__).resolve().parents[2] / "bindings-python/tests"
# Patterns for test names. Do not add to the list: all other tests are marked where they are defined.
SLOW_IN_OLDER_FILES = {
    BINDING_TESTS / "test_atomic.py": ["test_o72_transactions_of_many_lose_no_update*"],
    BINDING_TESTS / "test_conformance.py": ["test_conformance?async-*", "test_conformance_on_a_cluster*", "test_conformance_on_a_store*"],
    BINDING_TESTS / "test_process.py": ["*"],
    BINDING_TESTS / "test_sql.py": ["*"],
}
SLOW_MODULE = re.compile(r"^pytestmark = .*\bpytest\.mark\.slow\b", re.MULTILINE)


def pytest_configure():
    for path in SLOW_IN_OLDER_FILES:
        if not path.exists():
            raise pytest.UsageError(f"{__file__} lists {path}, which does not exist")


def pytest_ignore_collect(collection_path, config):
    if config.option.markexpr == "not slow" and collection_path.match("test_*.py"):
        if SLOW_IN_OLDER_FILES.get(collection_path) == ["*"] or SLOW_MODULE.search(collection_path.read_text()):
            return True
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    selects_tests = any("::" in argument for argument in config.args)
    for path, patterns in SLOW_IN_OLDER_FILES.items():
        collected = [item for item in items if item.path == path]
        for pattern in patterns:
            matches = [item for item in collected if fnmatch.fnmatchcase(item.name, pattern)]
            if collected and not matches and not selects_tests:
                raise pytest.UsageError(f"{__file__} lists {pattern}, which matches no test in {path.name}")
            for item in matches:
                item.add_marker(pytest.mark.slow)
