"""Installs each version of Redis and Valkey that the tests run on from conda-forge: DIRECTORY/redis-7.2/bin/redis-server, and so
on. Where conda-forge has none for this processor, it says so and goes on with the next."""
import asyncio
import pathlib
import platform
import subprocess
import sys

import rattler
from rattler.exceptions import SolverError

VERSIONS = """
    redis-server 6.2.6
    redis-server 7.0.12
    redis-server 7.2.11
    redis-server 7.4.7
    redis-server 8.8.0
    valkey-server 9.0.3
    valkey-server 9.1.0
"""


async def main(directory: pathlib.Path) -> None:
    gateway = rattler.Gateway()  # which reads the channel's index once
    for package, version in map(str.split, VERSIONS.strip().splitlines()):
        wanted = [f"{package} =={version}"]
        try:
            found = await rattler.solve(
                ["conda-forge"], wanted, gateway=gateway, virtual_packages=rattler.VirtualPackage.detect()
            )
        except SolverError:
            if platform.machine() == "x86_64":
                raise
            print(f"servers: conda-forge has no {package} {version} for {platform.machine()}", file=sys.stderr)
            continue
        home = directory / f"{package.removesuffix('-server')}-{version.rpartition('.')[0]}"
        await rattler.install(found, home, show_progress=False)
        # Valkey has it by this name, too.
        says = subprocess.run([home / "bin/redis-server", "--version"], check=True, capture_output=True, text=True).stdout
        assert f" v={version} " in says, says


asyncio.run(main(pathlib.Path(sys.argv[1]).resolve()))
