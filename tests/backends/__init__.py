"""The backends other than Redis. This folder has the tests that several share, and each subfolder those of one backend."""

import pytest

pytest.register_assert_rewrite("backends.helpers")
