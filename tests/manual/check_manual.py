"""Checks the READMEs and the pages under docs/. test.py includes these checks, so that the packages are installed only once.

    python3 tests/manual/check_manual.py --text     links, tables, search terms, lengths and pictures; needs no build
    python3 tests/manual/check_manual.py [words]    the code blocks too, or only the checks whose names have one of these words
"""

import os
import re
import shlex
import sqlite3
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pages
from runner import LANGUAGES, PROFILE, PYTHON, ROOT, RUST_EXAMPLES, WORK, Bed, Process, c_environment, prepare, run, run_tests

SHOWN = ["README.md", "core/README.md", "bindings-python/README.md", "bindings-node/README.md", "bindings-c/README.md"]


def blocks(language: str) -> list[str]:
    """The whole programs in one language. Those in docs/frameworks need their hosts, so the tests of this folder and of recipes/ run them."""
    texts = [*((ROOT / name).read_text() for name in SHOWN), *(text for path, text in pages.PAGES.items() if path.parent.name != "frameworks")]
    found = pages.blocks(language, "\n".join(texts))
    assert found, f"no page has a {language} block"
    return found


def readme(language: str) -> None:
    """Every block is a program that runs. `redis://localhost`, `redis://a` and so on are servers of the test. Only for the
    example of a fence column, the folder has an orders.db with order 42. A program that writes that file leaves the order as paid."""
    if language == "rust":
        command = ["cargo", "test", "--quiet", "--profile", PROFILE, *RUST_EXAMPLES, "--doc"]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
        number = len(blocks("rust(?:,no_run)?"))
        assert done.returncode == 0 and f" {number} passed" in done.stdout, done.stdout + done.stderr
        return
    mark = {"node": "js"}.get(language, language)
    for number, block in enumerate(blocks(mark)):
        needs_orders = "import fenced_update" in block
        with Bed() as bed, tempfile.TemporaryDirectory() as folder:
            urls = bed.servers(3).split(",")
            for name, url in zip(["localhost", "a", "b", "c"], [urls[0], *urls], strict=True):
                block = re.sub(rf"redis://{name}\b(:\d+)?", url, block)
            database = sqlite3.connect(f"{folder}/orders.db")
            if needs_orders:
                with database:
                    database.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, state TEXT, fence INTEGER)")
                    database.execute("INSERT INTO orders VALUES (42, 'new', 0)")
            with Process(readme_program(language, number, block, folder), "", cwd=folder) as process:
                code, output, errors = process.end()
                assert code == 0, (block, code, output, errors)
            if "orders.db" in block:
                fences = "quorlock_fences" if re.search("fenced_transaction|fencedTransaction", block) else "orders"
                state, fence = database.execute(f"SELECT state, (SELECT fence FROM {fences}) FROM orders").fetchone()
                assert state == "paid" and fence > 0, (block, state, fence)
            database.close()


def readme_as_printed(_: str) -> None:
    """The README's Python programs and its `quorlock run` need nothing but a server: their folder is empty."""
    text = pages.README
    assert not pages.blocks(r"\w+ fragment", text), "the README has a block that is no whole program"
    programs = [[PYTHON, "-c", block] for block in pages.blocks("python", text)]
    (arguments,) = re.findall(r"^quorlock (run .*)$", text, re.MULTILINE)
    for argv in [*programs, [str(WORK / "venv/bin/quorlock"), *shlex.split(arguments, comments=True)]]:
        with Bed() as bed, tempfile.TemporaryDirectory() as folder:
            url = bed.servers(1)
            with Process([word.replace("redis://localhost", url) for word in argv], "", cwd=folder) as process:
                code, output, errors = process.end()
            assert code == 0, (argv, code, output, errors)


def first_lines_on_stores(_: str) -> None:
    """The first lock of the README, with the URL of each store."""
    for store in ("postgresql", "etcd", "mysql", "zookeeper"):
        with Bed(store) as bed, tempfile.TemporaryDirectory() as folder:
            for language, mark in (("python", "python"), ("node", "js"), ("c", "c")):
                block = blocks(mark)[0].replace("redis://localhost", bed.servers(1))
                with Process(readme_program(language, -1, block, folder), "") as process:
                    process.until("lock acquired")
                    assert process.end()[0] == 0


def readme_program(language: str, number: int, block: str, folder: str) -> list[str]:
    match language:
        case "python":
            return [PYTHON, "-c", block]
        case "node":
            file = WORK / f"node/readme_{number}.js"
            file.write_text(block)
            return ["node", str(file)]
        case _:
            source, binary = Path(folder, "readme.c"), f"{folder}/readme"
            source.write_text(block)
            flags = subprocess.check_output(
                ["pkg-config", "--cflags", "--libs", "quorlock"], text=True, env=os.environ | c_environment()
            )
            run("cc", "-std=c23", "-Wall", "-Wextra", "-Werror", "-pthread", source, "-o", binary, *flags.split())
            return [binary]


def documents(_: str) -> None:
    """The manual's tables are complete; the files in ARCHITECTURE.md and the `make` targets exist; each module has a first comment."""
    core = (ROOT / "core/src/options/mod.rs").read_text()
    header = (ROOT / "include/quorlock.h").read_text()
    node = (ROOT / "bindings-node/index.d.ts").read_text()
    rows = re.findall(r"^\| `(\w+)` \|.*\|$", (ROOT / "docs/options.md").read_text(), re.MULTILINE)
    fields = re.findall(r"^    pub (\w+): Option", core.split("pub enum Unit")[0], re.MULTILINE)
    # `reentrant` and `within` say who the caller is, so they are not among the core's options.
    options = set(fields) - {"language"} | {"reentrant", "within"}
    assert set(rows) == options, set(rows) ^ options
    for name in rows:
        assert name == "reentrant" or re.search(rf"  {re.sub(r'_(.)', lambda m: m[1].upper(), name)}\?:", node), f"{name} in index.d.ts"
        in_c = {"within": r" quorlock_client_within\(", "reentrant": r" quorlock_client_acquire_reentrant\(", "tls_verify": " tls_skip_verify;"}
        assert re.search(in_c.get(name, rf" \*?{name}(_ms)?;"), header), f"{name} in quorlock.h"

    errors = (ROOT / "docs/errors.md").read_text()
    exported = (ROOT / "bindings-python/python/quorlock/__init__.py").read_text().split("__all__ = [")[1].split("]")[0]
    for name in set(re.findall(r"`(\w+Error)`", errors)) - {"CancelledError", "AbortError", "SuppressedError"}:
        assert f'"{name}"' in exported, name
    for name in set(re.findall(r"`(QUORLOCK_\w+)`", errors)):
        assert name in header, name
        assert name in node or name == "QUORLOCK_CANCELLED", name

    for name in re.findall(r"`([\w/]+\.rs)`", (ROOT / "ARCHITECTURE.md").read_text()):
        assert any((ROOT / folder / name).exists() for folder in (".", "core/src", "core/src/backend")), name
    for path in (ROOT / "core/src").rglob("*.rs"):
        assert path.name == "tests.rs" or path.read_text().startswith("//! "), f"{path} does not say what it is for"

    targets = "".join(path.read_text() for path in [ROOT / "Makefile", *ROOT.glob("make/*.mk")])
    text = "".join(page.read_text() for page in [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("*/README.md")])
    for target in set(re.findall(r"\bmake ([a-z][\w-]+)", " ".join(re.findall(r"`[^`\n]+`", text)))):
        assert f"\n{target}:" in targets, f"make {target}"


def readme_rights(_: str) -> None:
    """The manual's Redis user has the rights to do everything: with a label, a renewal and a quorum."""
    (line,) = blocks("redis")
    verbs = """
import os, time, quorlock
with quorlock.Client(os.environ["REDIS_URLS"].split(","), label="rights") as client:
    with client.lock("job", ttl=1) as lease:
        assert client.try_acquire("job") is None
        time.sleep(0.7)
        lease.extend(2)
        lease.confirm()
    assert all(status.error is None for status in client.ping(1))
"""
    with Bed() as bed:
        urls = bed.servers(3).replace("redis://", "redis://locks:secret@")
        bed.everywhere(line.strip())
        with Process([PYTHON, "-c", verbs], urls) as process:
            code, output, errors = process.end()
        assert code == 0, (output, errors)
        assert bed.everywhere("ACL LOG") == ["[]"] * 3


def links(_: str) -> None:
    """Every link from one page to another, or to a heading of it, leads there."""

    def anchors(page: Path) -> set[str]:
        return set(map(pages.anchor, pages.headings(page.read_text())))

    # Those of site/ link to what `make docs` makes, and checks.
    names = subprocess.check_output(["git", "ls-files", "*.md", ":!site"], cwd=ROOT, text=True).split()
    for page in map(ROOT.joinpath, names):
        for target, anchor in re.findall(r"\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)\)", pages.prose(page.read_text())):
            there = page.parent / target if target else page
            assert there.exists(), f"{page}: {target}"
            assert not anchor or anchor in anchors(there), f"{page}: {target}#{anchor}"


SEARCH_TERMS = {
    "backends.md": ["high availability"],
    "cache-stampede.md": ["cache stampede"],
    "chat-runs.md": ["chat run"],
    "concepts.md": ["thread-safe"],
    "connecting.md": ["authentication", "credentials", "reconnect"],
    "deployment.md": ["graceful shutdown"],
    "get-or-run.md": ["single-flight"],
    "idempotency-keys.md": ["idempotency key", "webhook"],
    "leader-election.md": ["leader election"],
    "locks.md": ["watchdog", "auto-renewal", "reentrant", "fair", "FIFO", "mutex", "non-blocking"],
    "migration.md": ["Redisson"],
    "node.md": ["TypeScript"],
    "oauth-token-refresh.md": ["OAuth"],
    "operations.md": ["health check"],
    "options.md": ["timeout"],
    "python.md": ["context manager"],
    "rate-limiting.md": ["token bucket"],
    "read-write-locks.md": ["read-write lock"],
    "safety.md": ["mutual exclusion", "Redlock algorithm", "network partition"],
    "troubleshooting.md": ["troubleshooting"],
}
"""Standard terms that readers search for, by the page that explains them."""


def search_terms(_: str) -> None:
    """Each term is in a heading of its page and of no other, because the site's search ranks headings above body text."""
    headings = {str(path.relative_to(ROOT / "docs")): "\n".join(pages.headings(text)).lower() for path, text in pages.PAGES.items()}
    for expected, terms in SEARCH_TERMS.items():
        for term in terms:
            found = [name for name, text in headings.items() if term.lower() in text]
            assert found == [expected], f"{term!r} should be in a heading of {expected} only, and is in {found}"


def length(_: str) -> None:
    """Prints the size of the manual. A page that outgrows its limit has facts that belong elsewhere: see CONTRIBUTING.md."""
    words = {str(path.relative_to(ROOT)): len(text.split()) for path, text in pages.PAGES.items()}
    longest = max(words, key=words.__getitem__)
    print(f"{sum(words.values())} words on {len(words)} pages; the longest is {longest} with {words[longest]}")
    assert words[longest] <= 1800, longest


def picture(_: str) -> None:
    """The pictures of the manual are what demo/timeline.py draws of the race that is recorded beside them."""
    for part, name in (("run", "timeline.svg"), ("freeze", "late-write.svg")):
        command = [sys.executable, "-B", "demo/timeline.py", "docs/timeline.json", part]
        assert subprocess.check_output(command, cwd=ROOT, text=True) == (ROOT / "docs" / name).read_text(), name


TEXT_CHECKS: dict[Callable[[str], None], list[str]] = dict.fromkeys([documents, links, search_terms, length, picture], [""])
MANUAL_CHECKS = {readme: LANGUAGES, readme_as_printed: [""], first_lines_on_stores: [""], readme_rights: [""], **TEXT_CHECKS}

if __name__ == "__main__":
    if sys.argv[1:] == ["--text"]:
        sys.exit(run_tests(TEXT_CHECKS, []))
    prepare()
    sys.exit(run_tests(MANUAL_CHECKS, sys.argv[1:]))
