"""Installs each version of Redis and Valkey that the tests run on from conda-forge: DIRECTORY/redis-7.2/bin/redis-server, and so
on. A version that conda-forge lacks for this architecture is reported and skipped."""
import pathlib
import platform
import subprocess
import sys

CONDA = pathlib.Path(__file__).with_name("conda.sh")
NOT_AVAILABLE = 3

VERSIONS = """
    redis-server 6.2.6
    redis-server 7.0.12
    redis-server 7.2.11
    redis-server 7.4.7
    redis-server 8.8.0
    valkey-server 9.0.3
    valkey-server 9.1.0
"""


def main(directory: pathlib.Path) -> None:
    for package, version in map(str.split, VERSIONS.strip().splitlines()):
        home = directory / f"{package.removesuffix('-server')}-{version.rpartition('.')[0]}"
        installed = subprocess.run([CONDA, home, f"{package} =={version}"], check=False)
        if installed.returncode == NOT_AVAILABLE and platform.machine() != "x86_64":
            continue
        installed.check_returncode()
        # Valkey also installs its server under this name.
        says = subprocess.run([home / "bin/redis-server", "--version"], check=True, capture_output=True, text=True).stdout
        assert f" v={version} " in says, says


main(pathlib.Path(sys.argv[1]).resolve())
