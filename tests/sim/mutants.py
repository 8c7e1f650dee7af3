"""`make mutants`: checks that the simulation finds each bug in the folder `mutants`. Arguments select the mutants whose names contain one of them.
`--none ARGS` runs the simulation with these arguments and no mutant. `--check` only verifies that every edit still applies,
and `--compiles` that the result compiles.

All mutants are compiled into one copy of the core, because each build takes a minute. The MUTANT environment variable selects the active one.
"""
import functools
import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()
COPY = TARGET / "mutants"
PROGRAM = TARGET / "sim/mutants"
# How many seeds are searched for a mutant that its own seed no longer kills. A thousand take a few minutes.
SEEDS = int(os.environ.get("MUTANT_SEEDS", "1000"))
FILES = sorted((ROOT / "tests/sim/mutants").glob("*.toml"))
MUTANTS = tomllib.loads("".join(file.read_text() for file in FILES))
SWITCH = 'static MUTANT: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| std::env::var("MUTANT").unwrap());'


def edit(files, name, old, new):
    if (count := files[name].count(old)) != 1:
        sys.exit(f"{name} has {old!r} {count} times, not once: update its mutant in tests/sim/mutants")
    files[name] = files[name].replace(old, new.replace("OLD", old))


def mutate(files, name, edits, module="crate"):
    """Applies a mutant's edits to `files`, and reads those that it lacks. `module` is the Rust module that contains SWITCH."""
    for file, old, new in edits:
        path = f"core/src/{file}"
        files.setdefault(path, (ROOT / path).read_text())
        on = f'(MUTANT == "{name}")' if file.endswith(".lua") else f'(*{module}::MUTANT == "{name}")'
        edit(files, path, old, re.sub(r"\bON\b", on, new))


def mutated_sources():
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "core", "tests/sim"]
    names = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    files = {name: (ROOT / name).read_text() for name in names if (ROOT / name).exists()}
    for name, mutant in MUTANTS.items():
        mutate(files, name, mutant["edits"])
    edit(files, "core/src/lib.rs", "pub mod atomic;", f"#![allow(unused_parens)] {SWITCH} OLD")
    edit(files, "core/src/backend/redis/script.rs", "Script::of(text)", 'Script::of(text.replace("MUTANT", &format!("{:?}", *crate::MUTANT)))')
    # With its own folder and binary name, the copy shares only its dependencies with the build that has no mutants.
    files["tests/sim/Cargo.toml"] += '[[bin]]\nname = "mutants"\npath = "src/main.rs"\n'
    files = {f"mutated/{name}": text for name, text in files.items()}
    files["Cargo.toml"] = re.sub(r"members = .*", 'members = ["mutated/tests/sim"]', (ROOT / "Cargo.toml").read_text())
    files["Cargo.lock"] = (ROOT / "Cargo.lock").read_text()
    return files


def write_copy() -> None:
    sources = mutated_sources()
    # A file that has moved would clash with its new module.
    for path in set(COPY.glob("mutated/**/*.rs")) - {COPY / name for name in sources}:
        path.unlink()
    for name, text in sources.items():
        path = COPY / name
        if not path.exists() or path.read_text() != text:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)


def check_copy() -> None:
    """Type-checks the copy. The wrapper lets it reuse the dependencies that clippy has checked."""
    write_copy()
    command = ["cargo", "check", "--quiet", "--profile", "ci", "--target-dir", str(TARGET), "-p", "quorlock-sim"]
    subprocess.run(command, cwd=COPY, env=os.environ | {"RUSTC_WRAPPER": str(ROOT / "tests/sim/rustc.sh")}, check=True)
    print(f"ok the copy with {len(MUTANTS)} mutants compiles")


def build():
    write_copy()
    subprocess.run([ROOT / "tests/sim/cargo.sh", "build", "--target-dir", TARGET], cwd=COPY, check=True)


@functools.cache
def build_cases() -> str:
    """Builds the scripted cases on the same copy, and returns their program. Optimizing them would take longer than running them."""
    options = ["--test", "cases", "--message-format=json-render-diagnostics", "--", "-Copt-level=0"]
    command = [str(ROOT / "tests/sim/cargo.sh"), "rustc", "--target-dir", str(TARGET), *options]
    messages = map(json.loads, subprocess.check_output(command, cwd=COPY).splitlines())
    return next(str(it["executable"]) for it in messages if it.get("executable") and it["target"]["name"] == "cases")


def run_case(mutant: str, case: str) -> str:
    return subprocess.run([build_cases(), "--exact", case], env={"MUTANT": mutant}, capture_output=True, text=True, check=False).stdout


def killed_by_case(name: str) -> bool:
    case, verdict = MUTANTS[name]["case"], MUTANTS[name]["verdict"]
    if "ok. 1 passed" not in run_case("", case):
        print(f"FAILED {name}: {case} does not exist, or fails without it, too", flush=True)
    elif found := re.search(f"{re.escape(verdict)}.*", run_case(name, case)):
        print(f"ok {name}: killed by {case} ({found[0]})", flush=True)
        return True
    else:
        print(f"FAILED {name}: it survives {case}", flush=True)
    return False


def simulate(mutant, *words):
    return subprocess.run([PROGRAM, *words], env={"MUTANT": mutant}, capture_output=True, text=True, check=False)


def search(name):
    """Returns the first seed that kills the mutant, or None."""
    first, plan, verdict = MUTANTS[name]["seed"], MUTANTS[name].get("plan", ""), MUTANTS[name]["verdict"]
    # `find` would also start the next seeds, on the other cores.
    if verdict in simulate(name, "play", str(first)).stderr:
        return first
    end = first + SEEDS
    while found := re.search(r"SEED=(\d+)  # (.*)", simulate(name, "find", str(first), str(end - first), plan).stdout):
        if verdict in found[2]:
            return int(found[1])
        first = int(found[1]) + 1
    return None


def killed(name):
    if "case" in MUTANTS[name]:
        return killed_by_case(name)
    seed = search(name)
    if seed is None:
        print(f"FAILED {name}: it survives {SEEDS} seeds; set MUTANT_SEEDS to search further", flush=True)
    elif simulate("", "play", str(seed)).returncode != 0:
        print(f"FAILED {name}: seed {seed} fails without it, too", flush=True)
    else:
        hint = "" if seed == MUTANTS[name]["seed"] else " (record this seed in tests/sim/mutants)"
        print(f"ok {name}: killed by seed {seed}{hint}", flush=True)
        return True
    return False


if __name__ == "__main__":
    if sys.argv[1:] == ["--check"]:
        mutated_sources()
        sys.exit()
    if sys.argv[1:] == ["--compiles"]:
        check_copy()
        sys.exit()
    build()
    if sys.argv[1:2] == ["--none"]:
        os.execve(PROGRAM, [PROGRAM, *sys.argv[2:]], {"MUTANT": ""})
    results = [killed(name) for name in MUTANTS if any(word in name for word in sys.argv[1:] or [""])]
    sys.exit(not results or not all(results))
