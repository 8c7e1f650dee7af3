"""The command `quorlock`, which is also `python -m quorlock`."""

import sys

from ._quorlock import command_line


def main() -> int:
    return command_line(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
