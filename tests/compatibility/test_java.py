"""The Java API of all published jars: source and binary compatibility, as japicmp reports it."""

import re
import shutil
from xml.etree import ElementTree

import pytest

from .breaks import assert_none, assert_reported, without_step
from .releases import ROOT, copy, edit, run

pytestmark = pytest.mark.slow

JAPICMP = ["java", "-cp", ROOT / "target/japicmp/*", "japicmp.JApiCmp"]


def jars(tree):
    """Builds the jars without their native libraries, and returns them as a list for japicmp."""
    run("mvn", "--batch-mode", "--quiet", "-f", "bindings-java/pom.xml", "package", cwd=tree)
    found = sorted(tree.glob("target/java/build/*/*.jar"))
    assert found, "Maven has built no jar"
    return ";".join(map(str, found))


@pytest.fixture(scope="module")
def released_jars(release, tmp_path_factory):
    return jars(shutil.copytree(release / "bindings-java", tmp_path_factory.mktemp("jars") / "bindings-java").parent)


def incompatible_changes(element, item=""):
    # A record's constructor changes with each new component. Programs only read records, and their accessors are compared.
    is_record = element.find("superclass[@superclassOld='java.lang.Record']") is not None
    if element.tag == "class":
        item = element.get("fullyQualifiedName").replace("$", ".")
    elif element.tag in ("method", "field"):
        item += f".{element.get('name')}"
    elif element.tag == "compatibilityChange" and "false" in (element.get("binaryCompatible"), element.get("sourceCompatible")):
        yield f"{item}: {'removed' if element.get('type') == 'CLASS_REMOVED' else element.get('type')}"
    for child in element:
        if not (is_record and child.tag == "constructors"):
            yield from incompatible_changes(child, item)


def breaks(old_jars, tree):
    report = tree / "japicmp.xml"
    # The missing classes are those of Spring and ShedLock.
    run(*JAPICMP, "--old", old_jars, "--new", jars(tree), "--ignore-missing-classes", "--xml-file", report)
    classes = {element.get("fullyQualifiedName"): element for element in ElementTree.parse(report).iter("class")}
    # A member of an interface is always public, but no program can name it if the interface is not.
    return [change for name, element in classes.items() if name.partition("$")[0] in classes for change in incompatible_changes(element)]


def test_released_api_is_unchanged(released_jars, steps, tmp_path):
    assert_none(without_step(breaks(released_jars, copy(tmp_path, "bindings-java")), steps, "Java"))


def test_breaks_are_reported_and_records_may_grow(released_jars, tree):
    modules = tree / "bindings-java"
    edit(modules / "pom.xml", ("<module>quorlock-spring-boot-starter</module>", ""))
    edit(
        modules / "quorlock/src/main/java/quorlock/Client.java",
        ("public static String version()", "public static Object version()"),
        ("> jobRecordAsync(", "> readJobAsync("),
        ("public List<String> addresses()", "public List<?> addresses()"),
        ("prometheus(Map<String, String> labels)", "prometheus(Map<String, String> labels) throws java.io.IOException"),
    )
    edit(
        modules / "quorlock/src/main/java/quorlock/RunOnce.java",
        ("@param lease the job's lease", "@param lease the job's lease\n * @param added a new component"),
        ("Started(Lease lease) implements", "Started(Lease lease, int added) implements"),
        ("new Started(new Lease(client, fields))", "new Started(new Lease(client, fields), 0)"),
    )
    edit(modules / "quorlock/src/main/java/quorlock/Atomic.java", ("@param to ", "@param target "), ("long to)", "long target)"))
    found = breaks(released_jars, tree)
    assert_reported(
        found,
        "quorlock.spring.boot.WithLock: removed",
        "quorlock.Client.version: METHOD_RETURN_TYPE_CHANGED",
        "quorlock.Client.jobRecordAsync: METHOD_REMOVED",
        "quorlock.Client.addresses: METHOD_RETURN_TYPE_GENERICS_CHANGED",
        "quorlock.Client.prometheus: METHOD_NOW_THROWS_CHECKED_EXCEPTION",
        "quorlock.Atomic.Balances.to: METHOD_REMOVED",
    )
    step = "Java: use `quorlock.Client.version` or `quorlock.spring.boot.WithLock`"
    left = {message.partition(": ")[0] for message in without_step(found, [step], "Java")}
    assert "quorlock.Client.addresses" in left
    assert not [item for item in left if re.match(r"quorlock\.(Client\.version|spring\.boot\.WithLock|RunOnce\.Started)\b", item)]
