"""Installs packages from conda-forge, with their dependencies, into a directory. Run it with tools/conda.sh."""
import argparse
import asyncio
import os
import pathlib
import shutil
import sys

import rattler
from rattler.exceptions import SolverError

NOT_AVAILABLE = 3


def virtual_packages(subdir: str) -> list[rattler.GenericVirtualPackage]:
    """Describe the target system to the solver. Another Linux architecture is assumed to have this machine's kernel and glibc."""
    if subdir.startswith("win-"):
        return [rattler.GenericVirtualPackage(rattler.PackageName("__win"), rattler.Version("10"), rattler.BuildString("0"))]
    return [package.into_generic() for package in rattler.VirtualPackage.detect()]


async def install(directory: pathlib.Path, specs: list[str], platform: str | None) -> None:
    subdir = rattler.Subdir(platform) if platform else rattler.Subdir.current()
    virtual = virtual_packages(str(subdir))
    records = await rattler.solve(["conda-forge"], specs, platforms=[subdir, "noarch"], virtual_packages=virtual)
    await rattler.install(records, directory, platform=subdir, show_progress=False)


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/conda.sh", description=__doc__)
    parser.add_argument("--platform", help="a conda platform, such as win-64 or linux-aarch64 (default: this machine's)")
    parser.add_argument("directory", type=pathlib.Path)
    parser.add_argument("specs", nargs="+", metavar="spec", help="a package and its version, such as 'nodejs ==24.1.0'")
    args = parser.parse_args()

    stamp = args.directory / ".installed"
    request = f"{args.platform} {args.specs}\n"
    if stamp.exists() and stamp.read_text() == request:
        return 0
    if (args.directory / "conda-meta").exists():
        shutil.rmtree(args.directory)
    try:
        asyncio.run(install(args.directory.resolve(), args.specs, args.platform))
    except SolverError as error:
        print(f"conda-forge cannot provide {', '.join(args.specs)}: {error}", file=sys.stderr)
        return NOT_AVAILABLE
    stamp.write_text(request)
    return 0


# Skip interpreter finalization, during which py-rattler sometimes crashes.
os._exit(main())
