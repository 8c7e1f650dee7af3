"""The command `quorlock`, which is also `python -m quorlock`."""

import sys

from ._quorlock import command_line


def main() -> int:
    # With -m, a file in the current directory could take the package's place.
    again = f"import sys; sys.path[:] = {sys.path!r}; from quorlock.__main__ import main; sys.exit(main())"
    return command_line(sys.argv[1:], [sys.executable, "-c", again])


if __name__ == "__main__":
    sys.exit(main())
