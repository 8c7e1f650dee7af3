"""A release either passes every check or uploads nothing, and it can be resumed after a failure."""

import gzip
import io
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest
import requests
from bed import ROOT
from packaging.version import Version
from rehearsal import PACKAGES, SETTINGS, VERSION, Rehearsal, new_signing_key, run


def rewrite(path: Path, member: str, old: bytes, new: bytes | None) -> None:
    """Replace `old` in the members whose names end with `member`. If `new` is None, remove them."""
    original = io.BytesIO(path.read_bytes())
    if path.suffix in (".whl", ".jar"):
        with zipfile.ZipFile(original) as source, zipfile.ZipFile(path, "w") as archive:
            for name in source.namelist():
                if not name.endswith(member):
                    archive.writestr(name, source.read(name))
                elif new is not None:
                    archive.writestr(name, source.read(name).replace(old, new))
        return
    with tarfile.open(fileobj=original) as source, tarfile.open(path, "w:gz", compresslevel=1) as archive:
        for entry in filter(tarfile.TarInfo.isfile, source):
            content = source.extractfile(entry).read()
            if entry.name.endswith(member):
                if new is None:
                    continue
                content = content.replace(old, new)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


def write_checksums(packages: Path) -> None:
    run("make", "-C", ROOT, "checksums", f"PACKAGES={packages}")


def assert_refused(registries: Rehearsal, done: subprocess.CompletedProcess[str], *messages: str) -> None:
    assert done.returncode == 1
    for message in messages:
        assert message in done.stderr
    assert registries.published() == {}


@pytest.mark.parametrize("name", SETTINGS)
def test_a_missing_setting_is_named(shared_registries: Rehearsal, name: str) -> None:
    assert_refused(shared_registries, shared_registries.publish(**{name: ""}), f"{name} is not set")


def test_invalid_settings_are_named_with_their_values(shared_registries: Rehearsal) -> None:
    url = "https://user:password@example.invalid/a/b"
    done = shared_registries.publish(QUORLOCK_REPOSITORY_URL=url, QUORLOCK_NPM_SCOPE="scope", QUORLOCK_MAVEN_GROUP="quorlock")
    shown = "QUORLOCK_REPOSITORY_URL is 'https://***@example.invalid/a/b'"
    assert_refused(shared_registries, done, shown, "QUORLOCK_NPM_SCOPE is 'scope'", "QUORLOCK_MAVEN_GROUP is 'quorlock'")


def test_configure_needs_the_settings_and_a_fresh_checkout(tmp_path: Path) -> None:
    def complaint(checkout: Path, env: dict[str, str]) -> str:
        return subprocess.run([sys.executable, ROOT / "tools/release/configure.py", checkout], env=env, text=True, capture_output=True).stderr

    assert [line.split()[0] for line in complaint(tmp_path, {}).splitlines()] == list(SETTINGS)
    assert "is not a checkout" in complaint(tmp_path, SETTINGS)
    assert "is configured already" in complaint(PACKAGES.parent / "tree", SETTINGS)


def test_packages_that_were_built_with_other_settings_are_refused(shared_registries: Rehearsal) -> None:
    done = shared_registries.publish(**{name: f"{value}2" for name, value in SETTINGS.items()})
    fields = (".whl: Project-URL", ".tgz: repository.url", ".tgz: the scope", ".crate: repository", ".pom: groupId", ".pom: developers")
    assert_refused(shared_registries, done, *fields)


def test_packages_that_break_a_rule_are_refused(shared_registries: Rehearsal, packages: Path) -> None:
    [wheel], [platform], [command] = (list(packages.glob(pattern)) for pattern in ("python/*.whl", "npm/*-linux-*", "cli/*"))
    rewrite(wheel, "LICENSE-THIRD-PARTY", b"", None)
    rewrite(wheel, "METADATA", b"pip install quorlock", b"The package is not published yet.")
    rewrite(packages / f"npm/quorlock-{VERSION}.tgz", "README.md", b"npm install quorlock", b"Build it from a clone.")
    rewrite(packages / f"rust/quorlock-{VERSION}.crate", "README.md", b"Requires Rust", b"It is not published yet. Requires Rust")
    wheel.rename(wheel.with_name(wheel.name.partition("manylinux")[0] + "linux_x86_64.whl"))
    rewrite(packages / f"rust/quorlock-{VERSION}.crate", "Cargo.toml", b'"redlock",', b'"redlock", "sixth",')
    rewrite(packages / f"java/quorlock-{VERSION}.jar", ".so", b"", None)
    platform.unlink()
    command.write_bytes(gzip.compress(gzip.decompress(command.read_bytes()), compresslevel=0))
    (packages / f"java/quorlock-locks-{VERSION}-sources.jar").unlink()
    pom = packages / f"java/quorlock-{VERSION}.pom"
    pom.write_text(pom.read_text().replace("<name>quorlock</name>", ""))
    starter = packages / f"java/quorlock-spring-boot-starter-{VERSION}.pom"
    starter.write_text(re.sub(r"<description>.*|(?<=spring-tx</artifactId>)\s*<version>.*", "", starter.read_text()))
    assert_refused(
        shared_registries,
        shared_registries.publish(packages=packages),
        f"{starter.name}: it has no description",
        f"{starter.name}: its dependency spring-tx has no version",
        ".whl: it lacks LICENSE-THIRD-PARTY",
        '.whl: its README says "not published yet"',
        '.whl: its README does not say "pip install quorlock"',
        '.tgz: its README does not say "npm install quorlock"',
        '.crate: its README says "not published yet"',
        "PyPI accepts only manylinux",
        "crates.io allows five words",
        f"it has no library for {shared_registries.triple}",
        f"{VERSION}.tgz is missing",
        "optionalDependencies is",
        f"{command.name}: SHA256SUMS does not have its checksum",
        f"quorlock-locks-{VERSION}-sources.jar is missing",
        f"{pom.name}: it has no name",
    )


def test_a_check_uploads_nothing(shared_registries: Rehearsal) -> None:
    done = shared_registries.publish("--check")
    assert (done.returncode, shared_registries.published()) == (0, {}), done.stderr


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("GH_TOKEN", "", "GH_TOKEN is not set"),
        ("MAVEN_GPG_KEY", "no key", "it is not an armored key"),
        ("MAVEN_GPG_PASSPHRASE", "wrong", "cannot sign with MAVEN_GPG_KEY"),
        ("MAVEN_CENTRAL_TOKEN", "wrong", "failed with status 401"),
    ],
)
def test_a_bad_credential_stops_the_release(shared_registries: Rehearsal, name: str, value: str, message: str) -> None:
    assert_refused(shared_registries, shared_registries.publish(**{name: value}), message)


def test_a_rejection_by_maven_central_stops_the_release(shared_registries: Rehearsal, tmp_path_factory: pytest.TempPathFactory) -> None:
    done = shared_registries.publish(MAVEN_GPG_KEY=new_signing_key(tmp_path_factory.mktemp("gpg")))
    assert_refused(shared_registries, done, "Maven Central rejected", "invalid signature")


def test_a_release_resumes_after_each_failure(registries: Rehearsal, released: Rehearsal, tmp_path: Path) -> None:
    def fails(message: str, **overrides: str) -> None:
        done = registries.publish(**overrides)
        assert done.returncode == 1 and message in done.stderr, done.stdout + done.stderr

    # A registry that does not answer may have the package.
    registries.mock.fail_on = "/qu/or/quorlock"
    fails("status 502")
    assert registries.published() == {}

    registries.mock.fail_on = "/crates/new"
    fails("cannot publish to crates")
    assert list(registries.published()) == ["maven"]

    # PyPI has only the wheel, and publish.py is killed after npm has received the platform's package.
    registries.mock.fail_on = None
    shutil.copy(next(PACKAGES.glob("python/*.whl")), registries.folder / "pypi")
    npm = tmp_path / "npm"
    npm.write_text('#!/bin/sh\nPATH=${PATH#*:} npm "$@" && kill -KILL $PPID\n')
    npm.chmod(0o755)
    done = registries.publish(PATH=f"{tmp_path}:{registries.path}")
    assert done.returncode == -9 and "pypi: 1 uploaded, 1 already published" in done.stdout, done.stdout + done.stderr
    [platform] = registries.published()["npm"]
    assert "-linux-" in platform

    registries.mock.fail_on = "upload?name=quorlock-cli-"
    fails("cannot publish to github")
    assert registries.mock.releases[0]["draft"]

    registries.mock.fail_on = None
    done = registries.publish()
    assert done.returncode == 0, done.stdout + done.stderr
    assert registries.published() == released.published()
    assert len(registries.published()) == 5
    [release] = registries.mock.releases
    assert (release["tag_name"], release["draft"]) == (f"v{VERSION}", False)


def test_a_finished_release_uploads_nothing(released: Rehearsal) -> None:
    done = released.publish()
    assert (done.returncode, done.stdout.count(": 0 uploaded")) == (0, 5), done.stdout + done.stderr


def test_published_files_with_other_content_are_reported(released: Rehearsal, packages: Path) -> None:
    changes = {
        ("maven", f"java/quorlock-{VERSION}-sources.jar"): "Client.java",
        ("crates", "rust/*"): "src/lib.rs",
        ("pypi", "python/*.tar.gz"): "README.md",
        ("npm", f"npm/quorlock-{VERSION}.tgz"): "index.d.ts",
        ("github", f"java/quorlock-{VERSION}-javadoc.jar"): "index.html",
    }
    for (_, pattern), member in changes.items():
        rewrite(next(packages.glob(pattern)), member, b"lock", b"LOCK")
    write_checksums(packages)
    done = released.publish(packages=packages)
    assert done.returncode == 1 and "nothing was uploaded" in done.stderr
    for registry, pattern in changes:
        assert f"{registry} has {next(packages.glob(pattern)).name} with different content" in done.stderr


def test_a_prerelease_does_not_become_the_latest_version(registries: Rehearsal, packages: Path) -> None:
    assert registries.publish("--only", "npm").returncode == 0
    assert list(registries.published()) == ["npm"]

    candidate = "99.0.0-rc.1"
    old, new = VERSION.encode(), candidate.encode()
    for path in sorted(packages.glob("*/*")):
        if path.suffix == ".pom":
            path.write_bytes(path.read_bytes().replace(old, new))
        elif path.parent.name == "npm":
            rewrite(path, "package.json", old, new)
        elif path.parent.name == "python":
            metadata = "METADATA" if path.suffix == ".whl" else "PKG-INFO"
            rewrite(path, metadata, f"\nVersion: {Version(VERSION)}".encode(), b"\nVersion: 99.0.0rc1")
        path.rename(path.with_name(path.name.replace(VERSION, candidate)))
    write_checksums(packages)
    done = registries.publish("--only", "npm", "github", packages=packages)
    assert done.returncode == 0, done.stdout + done.stderr
    assert requests.get(f"{registries.npm}/quorlock", timeout=60).json()["dist-tags"] == {"latest": VERSION, "next": candidate}
    assert registries.mock.releases[0]["prerelease"]
