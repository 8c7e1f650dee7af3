"""The reader of the manual. It finds a block, a section or a phrase on whichever page it is.

The files and commands of one program must stay on one page. A look-up fails unless it has exactly one result.
Scripts import this module too, so it needs only the standard library.
"""

import re
import shlex
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
PAGES = {path: path.read_text(encoding="utf-8") for path in sorted(ROOT.glob("docs/**/*.md"))}
MANUAL = "\n".join(PAGES.values())

BLOCK = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
"""Matches a code block. The groups are its info string, such as `python fragment`, and its code."""


def only[T](found: Iterable[T], what: str) -> T:
    results = list(found)
    assert len(results) == 1, f"the manual should have {what} once, and has it {len(results)} times"
    return results[0]


def blocks(info: str = ".*", text: str = MANUAL) -> list[str]:
    """Returns the code of each block whose whole info string matches the regular expression."""
    return [code for found, code in BLOCK.findall(text) if re.fullmatch(info, found)]


def block(info: str, phrase: str) -> str:
    return only((code for code in blocks(info) if phrase in code), f"a block with {phrase!r}")


def file_name(code: str) -> str | None:
    """Returns the file that a block names in a comment on its first line."""
    match = re.match(r"(?:#|//) (\S+)\n", code)
    return match[1] if match else None


def files(text: str = MANUAL) -> list[tuple[str, str]]:
    """Returns the name and the remaining lines of each block that names a file."""
    return [(name, code.partition("\n")[2]) for code in blocks(text=text) if (name := file_name(code))]


def file(name: str) -> str:
    return only((code for found, code in files() if found == name), name)


def page_of(name: str, phrase: str = "") -> str:
    """Returns the page that prints a file. A phrase of its code selects among files of the same name."""
    return only((page for page in PAGES.values() for found, code in files(page) if found == name and phrase in code), name)


def page_with(phrase: str) -> str:
    return only((page for page in PAGES.values() if phrase in page), f"a page with {phrase!r}")


def find(pattern: str) -> str:
    """Returns the match of a regular expression, or its only group."""
    found: list[str] = re.findall(pattern, MANUAL, re.MULTILINE)
    return only(found, repr(pattern))


def prose(text: str) -> str:
    return BLOCK.sub("", text)


def headings(text: str) -> list[str]:
    return re.findall(r"^#+ (.+)$", prose(text), re.MULTILINE)


def anchor(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def sections(page: str) -> dict[str, str]:
    """Returns the text below each second-level heading, by its anchor."""
    return {anchor(heading): text for heading, _, text in (part.partition("\n") for part in page.split("\n## ")[1:])}


def commands(text: str) -> list[list[str]]:
    """Returns the commands of the first shell block."""
    return [shlex.split(line) for line in blocks("sh", text)[0].splitlines()]


def write_page(page: str, folder: Path, port: int, changes: Iterable[tuple[str, str]]) -> str:
    """Calls `write_blocks`, with `port` as the port of the page's server."""
    return write_blocks(page.replace("8000", str(port)), folder, changes)


def write_blocks(text: str, folder: Path, changes: Iterable[tuple[str, str]]) -> str:
    """Writes each block that names a file, after applying the (old, new) changes. Returns the changed text."""
    for old, new in changes:
        assert old in text, f"the page does not contain {old!r}"
        text = text.replace(old, new)
    for name, code in files(text):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(code)
    return text
