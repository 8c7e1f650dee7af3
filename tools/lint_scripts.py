"""Runs luacheck and shellcheck on the Lua and shell scripts that were added after BASE. Arguments select other files instead."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BASE = "2b2ba4c8"
SCRIPTS = ROOT / "core/src/backend/redis/scripts"
REDIS_GLOBALS = ["redis", "KEYS", "ARGV", "bit", "cjson", "cmsgpack", "struct"]


def added_files() -> list[Path]:
    """Returns the new files, committed or not. The copies of released scripts in tests/compatibility/formats are not new."""
    listings = [["diff", "--find-renames", "--diff-filter=A", "--name-only", "-z", BASE], ["ls-files", "--others", "--exclude-standard", "-z"]]
    names = [name for words in listings for name in subprocess.check_output(["git", *words], cwd=ROOT, text=True).split("\0")]
    return [ROOT / name for name in names if (ROOT / name).is_file() and not name.startswith("tests/compatibility/formats/")]


def is_shell(path: Path) -> bool:
    with path.open("rb") as file:
        return path.suffix == ".sh" or re.match(rb"#!.*\b(ba|da)?sh\b", file.readline(200)) is not None


def with_includes(path: Path) -> set[Path]:
    names = re.findall(r"^-- include (\S+)$", path.read_text(), re.MULTILINE)
    return {path}.union(*(with_includes(SCRIPTS / name) for name in names))


def luacheck(path: Path) -> list[str]:
    """Returns the command for one file. The file shares its top-level locals with those that are sent in one script with it."""
    scripts = [files for files in map(with_includes, [path, *SCRIPTS.rglob("*.lua")]) if path in files]
    others = re.sub("--.*", "", "".join(file.read_text() for file in set().union(*scripts) - {path}))
    declarations = re.findall(r"^local (?:function )?(\w+(?:, \w+)*)", others, re.MULTILINE)
    constants = re.findall(r'^ +"([A-Z_]+)" =>', (SCRIPTS.parent / "constants.rs").read_text(), re.MULTILINE)
    command = ["luacheck", str(path), "--no-config", "--formatter=plain", "--codes", "--std=lua51", "--max-line-length=150"]
    command += ["--read-globals", *REDIS_GLOBALS, *constants, "--globals", *", ".join(declarations).replace(",", "").split()]
    # 211 and 231 are unused variables.
    used_by_others = [f"2[13]1/{name}" for name in set(re.findall(r"\w+", others)) & set(re.findall(r"\w+", path.read_text()))]
    return [*command, "--ignore", *used_by_others] if used_by_others else command


def main(arguments: list[str]) -> int:
    files = [Path(name).resolve() for name in arguments] or added_files()
    lua = [luacheck(path) for path in files if path.suffix == ".lua"]
    shell = [["shellcheck", "--external-sources", str(path)] for path in files if is_shell(path)]
    if sum(subprocess.run(command, cwd=ROOT, check=False).returncode != 0 for command in [*lua, *shell]):
        return 1
    print(f"ok luacheck and shellcheck: {len(lua)} Lua and {len(shell)} shell scripts")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
