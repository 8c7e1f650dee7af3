import pytest

from .breaks import upgrade_steps
from .releases import LAST_RELEASE, ROOT, extract


@pytest.fixture(scope="session")
def release(tmp_path_factory):
    """The folder with the last release's files. Tests share it, and must not change it."""
    return extract(LAST_RELEASE, tmp_path_factory.mktemp(LAST_RELEASE))


@pytest.fixture
def tree(tmp_path_factory):
    """A copy of the last release, for deliberate breaks."""
    return extract(LAST_RELEASE, tmp_path_factory.mktemp("broken"))


@pytest.fixture(scope="session")
def steps(release):
    return upgrade_steps(release, ROOT)
