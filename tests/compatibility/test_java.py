"""The Java API of all published jars: source and binary compatibility, as japicmp reports it, and the components of records."""

import functools
import re
from xml.etree import ElementTree
from zipfile import ZipFile

import pytest

from .releases import RELEASES, ROOT, assert_compatible, assert_reported, compare, copy, edit, extract, run

pytestmark = pytest.mark.slow

FIRST_WITH_JAVA = "10eea2c9"
JAPICMP = ["java", "-cp", ROOT / "target/japicmp/*", "japicmp.JApiCmp"]


def jars(tree):
    """Builds the jars without their native libraries, and returns them as a list for japicmp."""
    run("mvn", "--batch-mode", "--quiet", "-f", "bindings-java/pom.xml", "package", cwd=tree)
    found = sorted(tree.glob("target/java/build/*/*.jar"))
    assert found, "Maven has built no jar"
    return ";".join(map(str, found))


@pytest.fixture(scope="module")
def released_jars(tmp_path_factory):
    return functools.cache(lambda release: jars(extract(release, tmp_path_factory.mktemp(release))))


def incompatible_changes(element, path=""):
    path = f"{path} {element.get('fullyQualifiedName') or element.get('name', '')}".strip()
    if element.tag == "compatibilityChange" and "false" in (element.get("binaryCompatible"), element.get("sourceCompatible")):
        yield f"{path}: {element.get('type')}"
    for child in element:
        yield from incompatible_changes(child, path)


def records(jar_list):
    """Returns the components of each public record. A record pattern lists them all, but japicmp accepts a new one."""
    classes = []
    for path in jar_list.split(";"):
        with ZipFile(path) as jar:
            classes += [f"jar:file:{path}!/{name}" for name in jar.namelist() if name.endswith(".class")]
    listing = run("javap", "-private", *classes).stdout
    found = re.findall(r"^public final class (\S+) extends java\.lang\.Record(.*?)^}", listing, re.MULTILINE | re.DOTALL)
    return {name: ", ".join(re.findall(r"private final (.+);", body)) for name, body in found}


def breaks(old_jars, tree):
    new_jars = jars(tree)
    report = tree / "japicmp.xml"
    # The missing classes are those of Spring and ShedLock.
    run(*JAPICMP, "--old", old_jars, "--new", new_jars, "--ignore-missing-classes", "--xml-file", report)
    return [*incompatible_changes(ElementTree.parse(report).getroot()), *compare(records(old_jars), records(new_jars))]


@pytest.mark.parametrize("release", RELEASES[: RELEASES.index(FIRST_WITH_JAVA) + 1])
def test_released_api_is_unchanged(released_jars, release, tmp_path):
    assert_compatible("java", release, breaks(released_jars(release), copy(tmp_path, "bindings-java")))


def test_breaks_are_reported(released_jars, tmp_path):
    modules = extract(FIRST_WITH_JAVA, tmp_path) / "bindings-java"
    edit(modules / "pom.xml", ("<module>quorlock-shedlock</module>", ""))
    edit(
        modules / "quorlock/src/main/java/quorlock/Client.java",
        ("public static String version()", "public static Object version()"),
        ("> jobRecordAsync(", "> readJobAsync("),
        ("public List<String> addresses()", "public List<?> addresses()"),
        ("prometheus(Map<String, String> labels)", "prometheus(Map<String, String> labels) throws java.io.IOException"),
    )
    edit(
        modules / "quorlock/src/main/java/quorlock/RunOnce.java",
        ("Started(Lease lease) implements Begun {}", "Started(Lease lease, int more) implements Begun { public Started(Lease l) { this(l, 0); } }"),
    )
    assert_reported(
        breaks(released_jars(FIRST_WITH_JAVA), tmp_path),
        "quorlock.shedlock.QuorlockLockProvider: CLASS_REMOVED",
        "quorlock.Client version: METHOD_RETURN_TYPE_CHANGED",
        "quorlock.Client jobRecordAsync: METHOD_REMOVED",
        "quorlock.Client addresses: METHOD_RETURN_TYPE_GENERICS_CHANGED",
        "quorlock.Client prometheus: METHOD_NOW_THROWS_CHECKED_EXCEPTION",
        "quorlock.RunOnce$Started changed from `quorlock.Lease lease` to",
    )
