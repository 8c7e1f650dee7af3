"""The rules that keep bindings thin (CONTRIBUTING.md), as checks. Prints the figures."""
import fnmatch
import json
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
MAX_LINES = 300
FORBIDDEN = {"redis", "tokio"}
problems = []


def lines(folder, pattern="*.rs"):
    return {p: sum(1 for _ in p.open()) for p in sorted((ROOT / folder).rglob(pattern))}


def check(condition, message):
    if not condition:
        problems.append(message)


for binding in ("bindings-python", "bindings-node", "bindings-c", "bindings-java"):
    files = lines(f"{binding}/src")
    total, longest = sum(files.values()), max(files, key=files.get)
    for path, n in files.items():
        check(n <= MAX_LINES, f"{path.relative_to(ROOT)} has {n} lines; at most {MAX_LINES}")
    manifest = (ROOT / binding / "Cargo.toml").read_text()
    section = re.search(r"^\[dependencies\]\n(.*?)(?:^\[|\Z)", manifest, re.S | re.M)
    direct = set(re.findall(r"^([\w-]+)", section[1], re.M))
    check(not direct & FORBIDDEN, f"{binding} depends on {direct & FORBIDDEN}")
    print(f"ok {binding}: {total} lines in {len(files)} files, longest {longest.name} {files[longest]}")

tracked = subprocess.run(["git", "ls-files"], cwd=ROOT, text=True, capture_output=True, check=True).stdout.splitlines()
for path in tracked:
    check(not re.search(r"(^|/)(target|node_modules|\.venv|__pycache__)/|\.(so|node|whl|tgz|jar|class|o|a)$", path), f"build output in git: {path}")
print(f"ok git: {len(tracked)} files, no build output")

# What differs is compiled once for each of them (workspace-hack/Cargo.toml).
features = {}
for package in ("quorlock-python", "quorlock-node", "quorlock-c", "quorlock-java", "quorlock-cli", "quorlock-tests", "quorlock-demo", "bench-ours"):
    command = ["cargo", "tree", "-p", package, "-e", "normal,build", "--prefix", "none", "-f", "{p}|{f}"]
    for line in subprocess.run(command, cwd=ROOT, text=True, capture_output=True, check=True).stdout.splitlines():
        crate, used = line.removesuffix(" (*)").split("|")
        features.setdefault(crate, {}).setdefault(used, package)
for crate, used in features.items():
    check(len(used) == 1, f"{crate} has other features for {' than for '.join(used.values())}")
print(f"ok features: each of {len(features)} crates has the same everywhere")

version = re.search(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]
for path, pattern in {
    "package.json": r'"version": "(.+?)"',
    "bindings-node/package.json": r'"version": "(.+?)"',
    "bindings-node/package-lock.json": r'"version": "(.+?)"',
    "bindings-java/pom.xml": r"<version>(.+?)</version>",
    "bindings-java/quorlock/src/main/java/quorlock/Client.java": r'VERSION = "(.+?)"',
    "include/quorlock.h": r'#define QUORLOCK_VERSION "(.+?)"',
    "CHANGELOG.md": r"^## (\S+)",
    "README.md": r":quorlock:(\d.*?)`",
    "examples/node/package.json": r'"quorlock": "(.+?)"',
    **dict.fromkeys(
        ["docs/java.md", "docs/frameworks/spring.md", "examples/shop/pom.xml", *fnmatch.filter(tracked, "bindings-java/*/pom.xml")],
        r"<artifactId>quorlock[\w-]*</artifactId>\s*<version>(.+?)</version>",
    ),
}.items():
    found = re.search(pattern, (ROOT / path).read_text(), re.M)
    check(found and found[1] == version, f"{path} has version {found and found[1]}, not {version}")
locked = json.loads((ROOT / "bindings-node/package-lock.json").read_text())["packages"][""]["version"]
check(locked == version, f"bindings-node/package-lock.json has version {locked} for its root package, not {version}")
print(f"ok version: every file compared with {version}")

# Users search the troubleshooting page for the text of their error, so it must quote the real messages.
FROM_SERVERS = {
    *("DB index is out of range", "unknown command 'EVAL'", "max number of clients reached", "command called from script", "TIME"),
    *("no permissions to", "can't run this command or subcommand", "OOM command not allowed"),
    *("password authentication failed for user", "does not exist"),
}
sources = "".join(re.sub(r"\\\n\s*", "", path.read_text()) for folder in ("core/src", "cli/src") for path in (ROOT / folder).rglob("*.rs"))
sources += "".join(path.read_text() for pattern in ("python/python/**/*.py", "node/lib/*.js", "*/src/*.rs") for path in ROOT.glob(f"bindings-{pattern}"))
page = (ROOT / "docs/troubleshooting.md").read_text()
cells = [row.split(" | ")[0] for table in re.findall(r"^\| Message .*\n((?:\|.*\n)+)", page, re.M) for row in table.splitlines()]
quotes = [quote for cell in cells for quote in re.findall(r"`(.+?)`", cell)]
for quote in quotes:
    # Placeholders, numbers and punctuation separate the parts from which a message is composed.
    for part in re.split(r'…|HOST(?::PORT)?|\d+|: |[()"]', quote):
        check(part.strip(" :,") in sources or part.strip() in FROM_SERVERS, f"docs/troubleshooting.md quotes {part.strip()!r}, which is in no message")
check(quotes, "docs/troubleshooting.md quotes no message")
print(f"ok troubleshooting: {len(quotes)} quoted messages")

if problems:
    sys.exit("\n".join(problems))
