"""The C API and ABI: the declarations of quorlock.h, the library's symbols, and quorlock.hpp."""

import os
import re
from pathlib import Path

import pytest

from .breaks import assert_none, assert_reported, compare, errors_without_step, with_source_lines, without_step
from .releases import ROOT, edit, run

LIBRARY = ROOT / os.environ.get("QUORLOCK_BUILT", "target/ci") / "libquorlock.so"


def declarations(tree):
    """Returns the header's definitions by name, and the fields of its structs."""
    # Without line markers and system headers, only quorlock's own declarations remain.
    source = re.sub(r"^#include .*", "", (tree / "include/quorlock.h").read_text(), flags=re.M)
    text = run("gcc", "-std=c11", "-E", "-P", "-dD", "-", input=source).stdout
    found, structs = {}, {}
    for name, value in re.findall(r"^#define (QUORLOCK_(?!VERSION)\w+)(.*)", text, re.M):
        found[name] = re.sub(r"^(\d+)u$", r"\1", " ".join(value.split()))
    # Programs call some init functions through a macro, which selects the symbol that knows all fields.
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
            found[match[2] or aliases.get(match[3], match[3])] = f"{match[1]}({types})"
        else:
            match = re.fullmatch(r"typedef (\w+) (\w+)", statement)
            assert match, f"cannot parse this declaration: {statement}"
            found[match[2]] = match[1]
    return found, structs


def compiler_errors(tree, *arguments, **options):
    done = run(*arguments, "-fsyntax-only", f"-I{tree}/include", check=False, env=os.environ | {"LC_ALL": "C"}, **options)
    return (re.findall(r".*error: .*", done.stderr) or [done.stderr]) if done.returncode else []


def header_breaks(release, tree):
    (old, old_structs), (new, new_structs) = declarations(release), declarations(tree)
    found, assertions = [], ["#include <quorlock.h>"]
    for name, value in old.items():
        if name.endswith("_INIT") and new.get(name, "").startswith(value.removesuffix(" }") + ","):
            new[name] = value
    for name, fields in old_structs.items():
        current = new_structs.get(name, [])
        if current[: len(fields)] != fields:
            found.append(f"{name}: has a different layout from `{next(f for i, f in enumerate(fields) if current[i : i + 1] != [f])}` on")
        elif added := current[len(fields) :]:
            field = re.search(r"(\w+)(\[\w+\])?$", added[0])[1]
            if fields[0] != "size_t size":
                found.append(f"{name}: has no size field, but gained {field}")
            # The library cannot detect a field in the old struct's tail padding, and would read garbage from it.
            size = f"sizeof(struct {{ {'; '.join(fields)}; }})"
            assertions.append(f'_Static_assert(offsetof({name}, {field}) >= {size}, "{name}: {field} is in the released padding");')
    errors = compiler_errors(tree, "gcc", "-std=c11", "-xc", "-", input="\n".join(assertions))
    return compare(old, new) + found + [re.sub(r'.*static assertion failed: "(.*)"', r"\1", error) for error in errors]


def symbol_breaks(release, library):
    exported = run("nm", "--dynamic", "--defined-only", "--format=just-symbols", library).stdout.split()
    # The library also exports functions that the header does not declare, and programs find those with dlsym.
    sources = "".join(path.read_text() for path in release.glob("bindings-c/src/**/*.rs"))
    functions = re.findall(r'extern "C" fn (quorlock_\w+)', sources)
    assert "quorlock_client_new" in functions
    found = [f"{name}: not exported" for name in functions if name not in exported]
    return found if "soname: [libquorlock.so.0]" in run("readelf", "-d", library).stdout else [*found, "libquorlock.so.0: not the soname"]


def cxx_breaks(tree):
    # Without the flag, an error inside a macro would point at the macro's definition, which names no item.
    errors = compiler_errors(tree, "g++", "-std=c++17", "-ftrack-macro-expansion=0", Path(__file__).with_name("released.cc"))
    return with_source_lines(errors, tree)


def test_released_declarations_and_symbols_are_unchanged(release, steps):
    assert_none(without_step(header_breaks(release, ROOT) + symbol_breaks(release, LIBRARY), steps))


def test_released_cxx_api_compiles(steps):
    assert_none(errors_without_step(cxx_breaks(ROOT), steps, "C++"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("quorlock_lease_confirm(", "quorlock_lease_verify(", "quorlock_lease_confirm: removed"),
        ("uint64_t quorlock_lease_fence(", "uint32_t quorlock_lease_fence(", "quorlock_lease_fence: changed"),
        ("uint32_t drain_ms)", "uint64_t drain_ms)", "quorlock_client_close: changed"),
        ("(void *user, int reason)", "(int reason, void *user)", "quorlock_lost_fn: changed"),
        ("QUORLOCK_BUSY = 1", "QUORLOCK_BUSY = 11", "QUORLOCK_BUSY: changed from `1` to `11`"),
        ("QUORLOCK_EXPORT_SIZE 2048", "QUORLOCK_EXPORT_SIZE 4096", "QUORLOCK_EXPORT_SIZE: changed"),
        ("sizeof(quorlock_rate), 0,", "sizeof(quorlock_rate), 1,", "QUORLOCK_RATE_INIT: changed"),
        ("uint32_t renew;", "uint32_t extra; uint32_t renew;", "quorlock_lock_options: has a different layout from `uint32_t renew` on"),
        ("} quorlock_decision;", "uint64_t extra; } quorlock_decision;", "quorlock_decision: has no size field, but gained extra"),
        ("} quorlock_rate;", "uint32_t extra; } quorlock_rate;", "quorlock_rate: extra is in the released padding"),
    ],
)
def test_a_header_break_is_reported(release, tree, old, new, message):
    edit(tree / "include/quorlock.h", (old, new))
    [found] = header_breaks(release, tree)
    assert found.startswith(message)


@pytest.mark.slow
def test_a_missing_symbol_and_a_new_soname_are_reported(release, tmp_path):
    broken = LIBRARY.read_bytes().replace(b"_init_strict\0", b"_gone_strict\0").replace(b"libquorlock.so.0", b"libquorlock.so.1")
    (tmp_path / LIBRARY.name).write_bytes(broken)
    found = set(symbol_breaks(release, tmp_path / LIBRARY.name)) - set(symbol_breaks(release, LIBRARY))
    assert found == {"quorlock_rate_init_strict: not exported", "libquorlock.so.0: not the soname"}
    assert without_step(found, ["Load `quorlock_rate_init` from `libquorlock.so.0`"]) == ["quorlock_rate_init_strict: not exported"]


@pytest.mark.slow
def test_cxx_breaks_are_reported(tree):
    assert cxx_breaks(tree) == []
    edit(tree / "include/quorlock.h", ("#define quorlock_rate_init ", "#define quorlock_rate_reset "))
    edit(
        tree / "include/quorlock.hpp",
        ("void confirm()", "void verify()"),
        ("std::uint64_t fence()", "std::uint32_t fence()"),
        ("close(duration drain = {})", "close(duration drain)"),
    )
    found = cxx_breaks(tree)
    assert_reported(found, "no member named 'confirm'", "held.fence()", "quorlock::client::close()", "'quorlock_rate_init' was not declared")
    step = "C++: call `quorlock::lease::confirm`, `quorlock::lease::fence` or `quorlock::client::close`, or load `quorlock_rate_init`"
    left = errors_without_step(found, [step], "C++")
    assert left and all("quorlock_rate_init" in error for error in left), left
