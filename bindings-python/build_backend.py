"""Builds with maturin. After a failure, the last line lists the requirements, because Rust or a C compiler is usually missing or old."""
import sys
from collections.abc import Callable

import maturin
from maturin import *  # noqa: F403


def explained(hook: Callable[..., str]) -> Callable[..., str]:
    def run(*args: object, **options: object) -> str:
        try:
            return hook(*args, **options)
        except SystemExit:
            pass  # maturin has printed the reason
        except Exception as error:  # it could not fetch Rust
            print(f"{type(error).__name__}: {error}", flush=True)
        sys.exit("quorlock could not be compiled. That needs a C compiler, and Rust 1.100 or later: see https://rustup.rs")

    return run


build_wheel = explained(maturin.build_wheel)
prepare_metadata_for_build_wheel = explained(maturin.prepare_metadata_for_build_wheel)
