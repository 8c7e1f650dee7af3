"""The lint of statics refuses what can block a forked child, and nothing else."""

import runpy

import pytest
from bed import ROOT

problems = runpy.run_path(str(ROOT / "tools/statics.py"))["problems"]
TESTS = "#[cfg(test)]\nmod tests {\n    static A: Mutex<u8> = Mutex::new(0);\n}\n"
THREAD_LOCAL = "thread_local! {\n    static A: RefCell<u8> = RefCell::new(0);\n}\n"


@pytest.mark.parametrize("before", ["", TESTS, THREAD_LOCAL])
@pytest.mark.parametrize(
    "code",
    [
        "static A: LazyLock<u8> = LazyLock::new(|| 0);",
        "fn f() {\n    static A: std::sync::OnceLock<u8> = OnceLock::new();\n}",
        "pub(crate) static A:\n    Mutex<u8> = Mutex::new(0);",
        "static A: OurOwnType = OurOwnType::new();",
        'value.getattr(intern!(py, "name"))',
    ],
)
def test_a_blocking_static_is_refused(before, code):
    assert len([*problems(before + code)]) == 1


@pytest.mark.parametrize(
    "code",
    [TESTS, THREAD_LOCAL, "static A: AtomicBool = AtomicBool::new(false);", "static A: PerProcess<Mutex<u8>> = PerProcess::new();", "// intern!"],
)
def test_other_statics_pass(code):
    assert [*problems(code)] == []
