"""Reads the package files of a release."""

import functools
import json
import tarfile
import tomllib
import zipfile
from pathlib import Path
from typing import IO, Any

from settings import ReleaseError


def tar_members(file: IO[bytes]) -> dict[str, bytes]:
    """Return the regular files of a tarball, without the top-level folder in their names."""
    with tarfile.open(fileobj=file) as archive:
        return {member.name.partition("/")[2]: content.read() for member in archive if member.isfile() and (content := archive.extractfile(member))}


@functools.cache
def members(path: Path) -> dict[str, bytes]:
    try:
        if path.suffix in (".whl", ".jar"):
            with zipfile.ZipFile(path) as archive:
                return {name: archive.read(name) for name in archive.namelist() if not name.endswith("/")}
        with path.open("rb") as file:
            return tar_members(file)
    except (OSError, EOFError, tarfile.TarError, zipfile.BadZipFile) as error:
        raise ReleaseError(f"cannot read {path}: {error}") from None


def npm_manifest(tarball: Path) -> dict[str, Any]:
    manifest: dict[str, Any] = json.loads(members(tarball)["package.json"])
    return manifest


def crate_manifest(content: dict[str, bytes]) -> dict[str, Any]:
    return tomllib.loads(content["Cargo.toml"].decode())


def release_version(packages: Path) -> str:
    """Return the crate's version, which all packages must have."""
    crates = list(packages.glob("rust/quorlock-*.crate"))
    if len(crates) != 1:
        raise ReleaseError(f"PACKAGES is {str(packages)!r}, which has {len(crates)} crates instead of one: run `make dist-all` into an empty folder")
    return crates[0].stem.removeprefix("quorlock-")


def is_prerelease(version: str) -> bool:
    return "-" in version
