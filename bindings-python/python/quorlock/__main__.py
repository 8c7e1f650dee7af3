"""The command `quorlock`, which is also `python -m quorlock`."""

import os
import sys

from ._quorlock import command_line


def main() -> int:
    # With -m, a file in the current directory could take the package's place.
    packages = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    again = f"import sys; sys.path.insert(0, {packages!r}); from quorlock.__main__ import main; sys.exit(main())"
    return command_line(sys.argv[1:], [sys.executable, "-P", "-c", again])


if __name__ == "__main__":
    sys.exit(main())
