"""Checks the imports of the core (see ARCHITECTURE.md): none runs upwards, none forms a cycle, and only the Redis backend knows Redis.

Usage: layers.py [SOURCE_FOLDER]. Prints each violation.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

Module = tuple[str, ...]

# From the lowest layer to the highest.
LAYERS = [
    "error limits options stats",
    "runtime",
    "net",
    "backend",
    "quorum",
    "lease",
    "primitives atomic sql",
    "client blocking bridge log memory_server sim lib",
]
HEIGHT = {name: height for height, layer in enumerate(LAYERS) for name in layer.split()}
INDEPENDENT = {("atomic", "primitives"), ("primitives", "atomic")}
# The folders in backend/ that are not one backend's.
SHARED = {"database", "supervisor"}
# These may import from a backend's folder: the mapping of URLs, and the entry points for tests.
KNOW_BACKENDS = {("backend", "connect"), ("backend", "simulated"), ("memory_server",), ("sim",), ()}

COMMENT_OR_STRING = re.compile(r"""//[^\n]*|r(#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.S)
TESTS = re.compile(r"^#\[cfg\((?:all\()?test\b.*\nmod \w+ \{", re.M)
SEGMENTS = re.compile(r"(?:\w+::)*(?:\w+(?: as \w+)?|\*)?")


def expand(text: str, at: int) -> tuple[list[str], int]:
    """Returns the paths that start at this offset, with `{}` expanded, and the offset of their end."""
    segments = SEGMENTS.match(text, at)
    assert segments  # The pattern matches the empty string.
    prefix, at = segments[0], segments.end()
    if prefix and not prefix.endswith("::") or text[at] != "{":
        return [prefix], at
    paths = []
    while text[at] != "}":
        inner, at = expand(text, len(text) - len(text[at:].lstrip(" \t\n{,")))
        paths += [prefix + path for path in inner if path]
    return paths, at + 1


class File:
    """A source file, without its comments and tests."""

    def __init__(self, root: Path, path: Path) -> None:
        self.name = str(path.relative_to(root))
        self.module = tuple(part for part in path.relative_to(root).with_suffix("").parts if part not in ("mod", "lib"))
        source = TESTS.split(path.read_text())[0]
        self.code = COMMENT_OR_STRING.sub("", source)
        self.children = set(re.findall(r"\bmod (\w+);", self.code))
        # A re-export is not a dependency of this file, but of whoever imports through it.
        reexports = re.compile(r"^pub(?:\([\w: ]+\))? use [^;]+;", re.M)
        self.exports = list(self.paths("".join(reexports.findall(self.code))))
        self.imports = [path for path, _ in self.paths(reexports.sub("", self.code))]

    def paths(self, code: str) -> Iterator[tuple[Module, str]]:
        """Yields each path into the crate in absolute form, with the name under which it is imported."""
        for start in re.finditer(rf"(?<![\w:])({'|'.join(['crate', 'super', 'self', *self.children])})::", code):
            for written in expand(code, start.start())[0]:
                path, _, alias = written.partition(" as ")
                parts = [part for part in path.split("::") if part not in ("self", "")]
                ups = parts.count("super")
                absolute = tuple(parts[1:]) if start[1] == "crate" else (*self.module[: len(self.module) - ups], *parts[ups:])
                yield absolute, alias or "".join(absolute[-1:])

    def defines(self, name: str) -> bool:
        return bool(re.search(rf"\b(?:struct|enum|trait|type|fn|const|static|mod) {re.escape(name)}\b", self.code))


def sources_of(files: dict[Module, File], path: Module) -> set[Module]:
    """Returns the file that defines `path`, following re-exports. There may be one for each platform."""
    module = next(path[:length] for length in range(len(path), -1, -1) if path[:length] in files)
    rest, found = path[len(module) :], set()
    for target, name in files[module].exports if rest else ():
        if name == rest[0]:
            found |= sources_of(files, target + rest[1:])
        elif name == "*":
            found |= {source for source in sources_of(files, target[:-1] + rest) if files[source].defines(rest[0])}
    return found or {module}


def dependencies(files: dict[Module, File], file: File) -> set[Module]:
    """Returns the files that `file` imports from. `use a::b;` followed by `b::c` counts as `a::b::c`."""
    modules = [path for path in file.imports if path and path in files]
    members = [(*path, member) for path in modules for member in re.findall(rf"(?<![\w:]){path[-1]}::(\w+)", file.code)]
    paths = [path for path in file.imports if path not in modules] + members
    return {source for path in paths for source in sources_of(files, path)} - {file.module}


def cycles(graph: dict[Module, set[Module]]) -> Iterator[list[Module]]:
    """Yields one cycle for each import that closes one in a depth-first search."""
    done: set[Module] = set()

    def visit(trail: list[Module]) -> Iterator[list[Module]]:
        for target in sorted(graph[trail[-1]]):
            if target in trail:
                yield [*trail[trail.index(target) :], target]
            elif target not in done:
                yield from visit([*trail, target])
        done.add(trail[-1])

    for module in sorted(graph):
        if module not in done:
            yield from visit([module])


def violations(root: Path) -> Iterator[str]:
    files = {file.module: file for file in (File(root, path) for path in root.rglob("*.rs") if path.name != "tests.rs")}
    backends = {path.name for path in root.glob("backend/*") if path.is_dir()} - SHARED
    graph = {module: dependencies(files, file) for module, file in files.items()}
    for module, file in sorted(files.items()):
        layer = module[0] if module else "lib"
        for target in sorted(graph[module] | {source for path, _ in file.exports for source in sources_of(files, path)}):
            other = target[0] if target else "lib"
            if HEIGHT[other] > HEIGHT[layer] or (layer, other) in INDEPENDENT:
                yield f"{file.name}: upward import of {files[target].name}"
            if other == "backend" and set(target[1:2]) & backends and module[:2] != target[:2] and module not in KNOW_BACKENDS:
                yield f"{file.name}: imports {files[target].name} instead of using the Backend trait"
        if module[:2] != ("backend", "redis"):
            imports_backend = any(path[:2] == ("backend", "redis") for path in file.imports)
            if re.search(r"\buse redis\b|(?<!\w)::redis\b" if imports_backend else r"(?<![\w:])(::)?redis::|\buse redis\b", file.code):
                yield f"{file.name}: uses the redis crate outside backend/redis"
            if re.search(r"\w\.lua\b", (root / file.name).read_text()):
                yield f"{file.name}: names a Lua script outside backend/redis"
    for cycle in cycles(graph):
        yield "import cycle: " + " -> ".join(files[module].name for module in cycle)


if __name__ == "__main__":
    source = Path(sys.argv[1]) if sys.argv[1:] else Path(__file__).resolve().parent.parent / "core/src"
    if found := list(violations(source)):
        sys.exit("\n".join(found))
    print("ok layers: no upward import, no cycle, and no use of Redis outside its backend")
