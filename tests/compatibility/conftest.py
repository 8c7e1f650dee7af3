import functools

import pytest

from .releases import extract


@pytest.fixture(scope="session")
def released(tmp_path_factory):
    """Returns the folder with a release's files. Tests share it, and must not change it."""
    return functools.cache(lambda release: extract(release, tmp_path_factory.mktemp(release)))
