"""A pytest plugin that completes `@pytest.mark.slow` and `@pytest.mark.timing`.

It marks the tests in files that must stay unchanged. It also skips the import of modules in which `-m` can select nothing,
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
TIMING_IN_OLDER_FILES = {
    BINDING_TESTS / "test_arguments.py": ["test_o01_fractional_ttl_is_rounded_down*", "test_o02_ttl_below_the_drift_allowance*"],
    BINDING_TESTS / "test_asyncio.py": [
        "test_a_loss_cancels_the_block*",
        "test_o36_cancelled_while_acquiring*",
        "test_o38_release_is_limited_in_time*",
        "test_ctrl_c_ends_asyncio_run*",
    ],
    BINDING_TESTS / "test_lock.py": ["test_o07_loss_in*", "test_o16_waiting*", "test_o26_*", "test_o27_*", "test_o56_a_name*", "test_o62_each*"],
    BINDING_TESTS / "test_process.py": ["test_ctrl_c_as_a_wait_begins*", "test_o39_client_made*", "test_o43_python_exits*", "test_o11_and_o54_*"],
    BINDING_TESTS / "test_waiting.py": ["test_a_cancelled_wait_leaves_the_queue*", "test_a_wait_that_is_interrupted_leaves_the_queue*"],
}
SLOW_MODULE = re.compile(r"^pytestmark = .*\bpytest\.mark\.slow\b", re.MULTILINE)


def pytest_configure():
    for path in SLOW_IN_OLDER_FILES | TIMING_IN_OLDER_FILES:
        if not path.exists():
            raise pytest.UsageError(f"{__file__} lists {path}, which does not exist")


def pytest_ignore_collect(collection_path, config):
    if config.option.markexpr in ("not slow", "not slow and not timing") and collection_path.match("test_*.py"):
        if SLOW_IN_OLDER_FILES.get(collection_path) == ["*"] or SLOW_MODULE.search(collection_path.read_text()):
            return True
    if config.option.markexpr == "timing" and collection_path.match("test_*.py"):
        if collection_path not in TIMING_IN_OLDER_FILES and "mark.timing" not in collection_path.read_text():
            return True
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    mark(config, items, "slow", SLOW_IN_OLDER_FILES)
    mark(config, items, "timing", TIMING_IN_OLDER_FILES)


def mark(config, items, marker, files):
    selects_tests = any("::" in argument for argument in config.args)
    for path, patterns in files.items():
        collected = [item for item in items if item.path == path]
        for pattern in patterns:
            matches = [item for item in collected if fnmatch.fnmatchcase(item.name, pattern)]
            if collected and not matches and not selects_tests:
                raise pytest.UsageError(f"{__file__} lists {pattern}, which matches no test in {path.name}")
            for item in matches:
                item.add_marker(marker)
