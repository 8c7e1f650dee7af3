"""Checks the packages against the rules of their registries, so that no registry rejects one after another has been published."""

import email
import hashlib
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from archives import crate_manifest, members, npm_manifest, release_version
from packaging.version import Version
from settings import Settings

Problems = Iterator[str]
LICENCES = ("LICENSE-MIT", "LICENSE-APACHE", "LICENSE-THIRD-PARTY")
MEGABYTE = 1024 * 1024
POM = {"": "http://maven.apache.org/POM/4.0.0"}
# For each target: its wheel tag, its npm platform, and its folder in the jar.
PLATFORMS = {
    "x86_64-unknown-linux-gnu": ("manylinux*_x86_64", "linux-x64-gnu", "linux-x86_64"),
    "aarch64-unknown-linux-gnu": ("manylinux*_aarch64", "linux-arm64-gnu", "linux-aarch64"),
    "x86_64-unknown-linux-musl": ("musllinux*_x86_64", "linux-x64-musl", "linux-x86_64-musl"),
    "aarch64-unknown-linux-musl": ("musllinux*_aarch64", "linux-arm64-musl", "linux-aarch64-musl"),
    "aarch64-apple-darwin": ("macosx*_arm64", "darwin-arm64", "macos-aarch64"),
    "x86_64-apple-darwin": ("macosx*_x86_64", "darwin-x64", "macos-x86_64"),
    "x86_64-pc-windows-msvc": ("win_amd64", "win32-x64-msvc", "windows-x86_64"),
}


def expect(path: Path, field: str, found: object, wanted: object) -> Problems:
    if found != wanted:
        yield f"{path.name}: {field} is {found!r}, not {wanted!r}"


def size_limit(path: Path, megabytes: int) -> Problems:
    if path.stat().st_size > megabytes * MEGABYTE:
        yield f"{path.name}: it has {path.stat().st_size} bytes, and the registry's limit is {megabytes} MB"


def licences(path: Path) -> Problems:
    present = {name.rpartition("/")[2] for name in members(path)}
    yield from (f"{path.name}: it lacks {name}" for name in LICENCES if name not in present)


def description(path: Path, text: bytes, install_command: str = "") -> Problems:
    """The registry's page for a version cannot be edited."""
    if b"not published yet" in text:
        yield f'{path.name}: its README says "not published yet"'
    if install_command.encode() not in text:
        yield f'{path.name}: its README does not say "{install_command}"'


def completeness(packages: Path, version: str, targets: list[str]) -> Problems:
    """The build only warns about a missing platform, and a published version cannot get one later."""
    jar = packages / f"java/quorlock-{version}.jar"
    natives = {name.split("/")[2] for name in members(jar) if name.startswith("quorlock/native/")}
    patterns = ["python/*.tar.gz", f"npm/quorlock-{version}.tgz", f"java/quorlock-parent-{version}.pom", "SHA256SUMS"]
    for target in targets:
        wheel, npm, java = PLATFORMS[target]
        patterns += [f"python/*-abi3-{wheel}.whl", f"npm/*quorlock-{npm}-{version}.tgz"]
        if "-linux-" in target:
            patterns += [f"c/quorlock-{version}-{target}.tar.gz", f"cli/quorlock-cli-{version}-{target.partition('-')[0]}-linux.tar.gz"]
        if java not in natives:
            yield f"{jar.name}: it has no library for {target}"
    yield from (f"{pattern} is missing" for pattern in patterns if not any(packages.glob(pattern)))


def pypi(packages: Path, version: str, settings: Settings) -> Problems:
    files = sorted(packages.glob("python/*"))
    twine = subprocess.run([sys.executable, "-m", "twine", "--no-color", "check", "--strict", *files], text=True, capture_output=True)
    if twine.returncode:
        yield f"twine check failed:\n{twine.stdout}{twine.stderr}"
    for path in files:
        [text] = [content for name, content in members(path).items() if name == "PKG-INFO" or name.endswith(".dist-info/METADATA")]
        metadata = email.message_from_bytes(text)
        yield from expect(path, "Version", str(Version(metadata["Version"])), str(Version(version)))
        yield from expect(path, "Project-URL", metadata["Project-URL"], f"Repository, {settings.repository_url}")
        yield from description(path, text, "pip install quorlock")
        yield from size_limit(path, 100)
        yield from licences(path)
        if "-linux_" in path.name:
            yield f"{path.name}: PyPI accepts only manylinux and musllinux wheels"


def npm(packages: Path, version: str, settings: Settings) -> Problems:
    manifests = {path: npm_manifest(path) for path in sorted(packages.glob("npm/*"))}
    platforms = {manifest["name"] for manifest in manifests.values()} - {"quorlock"}
    for path, manifest in manifests.items():
        yield from expect(path, "version", manifest["version"], version)
        # npm compares this with the repository in the provenance statement.
        yield from expect(path, "repository.url", manifest.get("repository", {}).get("url"), f"git+{settings.repository_url}.git")
        yield from licences(path)
        if manifest["name"] == "quorlock":
            yield from description(path, members(path)["README.md"], "npm install quorlock")
            aliases = {name.rpartition("/")[2]: f"npm:{name}@{version}" for name in platforms}
            yield from expect(path, "optionalDependencies", manifest.get("optionalDependencies"), aliases)
        else:
            yield from expect(path, "the scope", manifest["name"].rpartition("/")[0], settings.npm_scope)


def crates(packages: Path, version: str, settings: Settings) -> Problems:
    path = packages / f"rust/quorlock-{version}.crate"
    package = crate_manifest(members(path))["package"]
    yield from expect(path, "repository", package.get("repository"), settings.repository_url)
    yield from description(path, members(path).get("README.md", b""))
    yield from size_limit(path, 10)
    yield from (f"{path.name}: it has no {field}" for field in ("description", "license", "readme") if not package.get(field))
    keywords = package.get("keywords", [])
    if len(keywords) > 5 or not all(re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_+-]{0,19}", keyword) for keyword in keywords):
        yield f"{path.name}: keywords is {keywords!r}, and crates.io allows five words of up to 20 characters"


def maven(packages: Path, version: str, settings: Settings) -> Problems:
    """Signatures and checksums are added during the upload."""
    for path in sorted(packages.glob("java/*.pom")):
        pom = ElementTree.parse(path)
        # Central does not reliably look up a description in the parent, or a version in a BOM.
        required = ["name", "description"]
        for dependency in pom.iterfind("dependencies/dependency", POM):
            if not dependency.findtext("version", namespaces=POM):
                yield f"{path.name}: its dependency {dependency.findtext('artifactId', namespaces=POM)} has no version"
        if path.name == f"quorlock-parent-{version}.pom":
            required += ["licenses/license/name", "licenses/license/url", "scm/connection"]
            wanted = {"groupId": settings.maven_group, "version": version, "developers/developer/name": settings.maintainer}
            wanted |= dict.fromkeys(("url", "scm/url"), settings.repository_url)
        else:
            # A module inherits the rest.
            wanted = {"parent/groupId": settings.maven_group, "parent/version": version}
            for classifier, suffix in {"": ".class", "-sources": ".java", "-javadoc": ".html"}.items():
                jar = path.with_name(f"{path.stem}{classifier}.jar")
                if not jar.exists() or not any(name.endswith(suffix) for name in members(jar)):
                    yield f"{jar.name} is missing, or has no {suffix} file"
        found = {field: pom.findtext(field, namespaces=POM) for field in [*required, *wanted]}
        yield from (f"{path.name}: it has no {field}" for field in required if not found[field])
        for field, value in wanted.items():
            yield from expect(path, field, found[field], value)
    yield from licences(packages / f"java/quorlock-{version}.jar")


def downloads(packages: Path) -> Problems:
    sums = packages / "SHA256SUMS"
    listed = sums.read_text().splitlines() if sums.exists() else []
    archives = [*packages.glob("c/*"), *packages.glob("cli/*")]
    for path in [*archives, *packages.glob("java/*.jar")]:
        if f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}" not in listed:
            yield f"{path.name}: SHA256SUMS does not have its checksum"
    for path in archives:
        yield from licences(path)


def problems(packages: Path, settings: Settings, targets: list[str]) -> list[str]:
    version = release_version(packages)
    found = [*completeness(packages, version, targets), *downloads(packages)]
    for registry in (pypi, npm, crates, maven):
        found += registry(packages, version, settings)
    return found
