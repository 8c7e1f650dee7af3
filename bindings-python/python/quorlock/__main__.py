"""The command `quorlock`, which is also `python -m quorlock`."""

import sys

from ._quorlock import command_line


def main(entry_module: str = "quorlock.__main__") -> int:
    """Run the command. It starts its own child processes through the `main` of `entry_module`."""
    # With -m, a file in the current directory could take the package's place.
    again = f"import sys; sys.path[:] = {sys.path!r}; from {entry_module} import main; sys.exit(main())"
    return command_line(sys.argv[1:], [sys.executable, "-c", again])


if __name__ == "__main__":
    sys.exit(main())
