"""The C API and ABI: the declarations of quorlock.h, the library's symbols, and quorlock.hpp."""

import os
import re
from pathlib import Path

import pytest

from .releases import RELEASES, ROOT, assert_compatible, assert_reported, compare, edit, extract, run

LIBRARY = ROOT / os.environ.get("QUORLOCK_BUILT", "target/ci") / "libquorlock.so"


def declarations(tree):
    """Returns the header's definitions by name, the fields of its structs, and the symbols that its functions link to."""
    # Without line markers and system headers, only quorlock's own declarations remain.
    source = re.sub(r"^#include .*", "", (tree / "include/quorlock.h").read_text(), flags=re.M)
    text = run("gcc", "-std=c11", "-E", "-P", "-dD", "-", input=source).stdout
    found, structs, symbols = {}, {}, []
    for name, value in re.findall(r"^#define (QUORLOCK_(?!VERSION)\w+)(.*)", text, re.M):
        found[name] = re.sub(r"^(\d+)u$", r"\1", " ".join(value.split()))
    # Programs call an init function through a macro, which selects the version that knows all fields.
    aliases = {target: name for name, target in re.findall(r"^#define (quorlock_\w+) (\w+)$", text, re.M)}
    text = " ".join(re.sub(r"^#.*", "", text, flags=re.M).split())
    for statement in re.findall(r" ?((?:[^;{]|\{.*?\})+);", text):
        if match := re.fullmatch(r"typedef struct (\w+) \{ (.*); \} \1", statement):
            structs[match[1]] = match[2].split("; ")
            found[match[1]] = "struct"
        elif match := re.fullmatch(r"typedef struct (\w+) \1", statement):
            found[match[1]] = "struct"
        elif match := re.fullmatch(r"enum \w+ \{ (.*) \}", statement):
            found.update(constant.strip().split(" = ") for constant in match[1].rstrip(",").split(","))
        elif match := re.fullmatch(r"([^(]*?)(?:\(\*(\w+)\)|(\w+))\((.*)\)", statement):
            types = re.sub(r"(?<=[ *])\w+(?=,|$)", "", match[4]).replace(" ,", ",").strip()
            found[match[2] or f"{aliases.get(match[3], match[3])}()"] = f"{match[1]}({types})"
            symbols += filter(None, [match[3]])
        else:
            match = re.fullmatch(r"typedef (\w+) (\w+)", statement)
            assert match, f"cannot parse this declaration: {statement}"
            found[match[2]] = match[1]
    return found, structs, symbols


def compiler_errors(tree, *arguments, **options):
    done = run(*arguments, "-fsyntax-only", f"-I{tree}/include", check=False, env=os.environ | {"LC_ALL": "C"}, **options)
    return (re.findall(r"error: (.*)", done.stderr) or [done.stderr]) if done.returncode else []


def header_breaks(release, tree):
    (old, old_structs, _), (new, new_structs, _) = declarations(release), declarations(tree)
    found, assertions = [], ["#include <quorlock.h>"]
    for name, value in old.items():
        if name.endswith("_INIT") and new.get(name, "").startswith(value.removesuffix(" }") + ","):
            new[name] = value
    for name, fields in old_structs.items():
        current = new_structs.get(name, [])
        if current[: len(fields)] != fields:
            found.append(f"{name} has a different layout from `{next(f for i, f in enumerate(fields) if current[i : i + 1] != [f])}` on")
        elif added := current[len(fields) :]:
            field = re.search(r"(\w+)(\[\w+\])?$", added[0])[1]
            if fields[0] != "size_t size":
                found.append(f"{name} has no size field, but gained {field}")
            # The library cannot detect a field in the old struct's tail padding, and would read garbage from it.
            size = f"sizeof(struct {{ {'; '.join(fields)}; }})"
            assertions.append(f'_Static_assert(offsetof({name}, {field}) >= {size}, "{name}.{field} is in the released padding");')
    return compare(old, new) + found + compiler_errors(tree, "gcc", "-std=c11", "-xc", "-", input="\n".join(assertions))


def symbol_breaks(release, library):
    exported = run("nm", "--dynamic", "--defined-only", "--format=just-symbols", library).stdout.split()
    functions = declarations(release)[2]
    assert "quorlock_client_new" in functions
    found = [f"{name} is not exported" for name in functions if name not in exported]
    return found if "soname: [libquorlock.so.0]" in run("readelf", "-d", library).stdout else [*found, "the soname is not libquorlock.so.0"]


def cxx_breaks(tree):
    return compiler_errors(tree, "g++", "-std=c++17", Path(__file__).with_name("released_10eea2c9.cc"))


@pytest.mark.parametrize("release", RELEASES)
def test_released_declarations_and_symbols_are_unchanged(released, release):
    assert_compatible("c", release, header_breaks(released(release), ROOT) + symbol_breaks(released(release), LIBRARY))


def test_released_cxx_api_compiles():
    assert cxx_breaks(ROOT) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("quorlock_lease_confirm(", "quorlock_lease_verify(", "quorlock_lease_confirm() was removed"),
        ("uint64_t quorlock_lease_fence(", "uint32_t quorlock_lease_fence(", "quorlock_lease_fence() changed"),
        ("uint32_t drain_ms)", "uint64_t drain_ms)", "quorlock_client_close() changed"),
        ("(void *user, int reason)", "(int reason, void *user)", "quorlock_lost_fn changed"),
        ("QUORLOCK_BUSY = 1", "QUORLOCK_BUSY = 11", "QUORLOCK_BUSY changed from `1` to `11`"),
        ("QUORLOCK_EXPORT_SIZE 2048", "QUORLOCK_EXPORT_SIZE 4096", "QUORLOCK_EXPORT_SIZE changed"),
        ("sizeof(quorlock_rate), 0,", "sizeof(quorlock_rate), 1,", "QUORLOCK_RATE_INIT changed"),
        ("uint32_t renew;", "uint32_t extra; uint32_t renew;", "quorlock_lock_options has a different layout from `uint32_t renew` on"),
        ("} quorlock_decision;", "uint64_t extra; } quorlock_decision;", "quorlock_decision has no size field, but gained extra"),
        ("} quorlock_rate;", "uint32_t extra; } quorlock_rate;", "quorlock_rate.extra is in the released padding"),
    ],
)
def test_a_header_break_is_reported(released, tmp_path, old, new, message):
    edit(extract("6549c9c", tmp_path) / "include/quorlock.h", (old, new))
    [found] = header_breaks(released("6549c9c"), tmp_path)
    assert message in found


@pytest.mark.slow
def test_a_missing_symbol_and_a_new_soname_are_reported(released, tmp_path):
    broken = LIBRARY.read_bytes().replace(b"quorlock_rate_init\0", b"quorlock_rate_gone\0").replace(b"libquorlock.so.0", b"libquorlock.so.1")
    (tmp_path / LIBRARY.name).write_bytes(broken)
    assert symbol_breaks(released("e481ad6"), tmp_path / LIBRARY.name) == ["quorlock_rate_init is not exported", "the soname is not libquorlock.so.0"]


@pytest.mark.slow
def test_cxx_breaks_are_reported(tmp_path):
    assert cxx_breaks(extract("10eea2c9", tmp_path)) == []
    edit(
        tmp_path / "include/quorlock.hpp",
        ("void confirm()", "void verify()"),
        ("std::uint64_t fence()", "std::uint32_t fence()"),
        ("close(duration drain = {})", "close(duration drain)"),
    )
    assert_reported(cxx_breaks(tmp_path), "no member named 'confirm'", "held.fence()", "quorlock::client::close()")
