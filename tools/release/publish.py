"""Publishes a folder of packages. It uploads nothing unless all pass their checks, and skips what is published, so it can be run again."""

import argparse
import sys
import tomllib
from pathlib import Path
from typing import Any

import rules
from archives import release_version
from registries import REGISTRIES
from settings import ReleaseError, read_settings


def read_destinations(path: Path, names: list[str]) -> dict[str, Any]:
    try:
        destinations = tomllib.loads(path.read_text())
    except (OSError, tomllib.TOMLDecodeError) as error:
        raise ReleaseError(f"--to is {str(path)!r}, which cannot be read: {error}") from None
    if absent := [key for key in ("targets", *names) if key not in destinations]:
        raise ReleaseError(f"--to is {str(path)!r}, which lacks {', '.join(absent)}")
    return destinations


def publish(packages: Path, to: Path, names: list[str], check_only: bool) -> None:
    settings = read_settings()
    destinations = read_destinations(to, names)
    version = release_version(packages)
    if problems := rules.problems(packages.resolve(), settings, destinations["targets"]):
        raise ReleaseError("\n".join(["nothing was uploaded, because of these problems:", *problems]))
    print(f"the packages of {version} pass their checks", flush=True)
    if check_only:
        return

    registries = {name: REGISTRIES[name](destinations[name], packages.resolve(), version, settings) for name in names}
    matches = {name: {file: registry.matches(file) for file in registry.files()} for name, registry in registries.items()}
    if conflicts := [f"{name} has {file.name} with different content" for name in names for file, same in matches[name].items() if same is False]:
        advice = "nothing was uploaded: resume with the packages of the first attempt, or release a new version"
        raise ReleaseError("\n".join([*conflicts, advice]))

    missing = {name: [file for file, same in matches[name].items() if same is None] for name in names}
    for name, registry in registries.items():
        registry.prepare(missing[name])
    for name, registry in registries.items():
        try:
            registry.upload(missing[name])
        except ReleaseError as error:
            raise ReleaseError(f"cannot publish to {name}: {error}\nFix the cause, and run this again with the same packages.") from None
        print(f"{name}: {len(missing[name])} uploaded, {len(matches[name]) - len(missing[name])} already published", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("packages", type=Path, metavar="PACKAGES", help="the folder that `make dist-all` has filled")
    parser.add_argument("--to", type=Path, required=True, metavar="FILE", help="the registries, such as tools/release/public.toml")
    parser.add_argument("--only", nargs="+", choices=REGISTRIES, default=REGISTRIES, help="publish only to these registries")
    parser.add_argument("--check", action="store_true", help="check the settings and the packages, and contact no registry")
    args = parser.parse_args()
    try:
        publish(args.packages, args.to, [name for name in REGISTRIES if name in args.only], args.check)
    except ReleaseError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
