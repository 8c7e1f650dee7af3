"""Lays out the pages for Sphinx: the Markdown files of the repository at their own paths, so that their links keep their form.

Where they link to a source file, or to a folder of them, a page is made that shows it. Usage: stage.py FOLDER
"""

import os
import re
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

from pygments.lexers import PlPgsqlLexer, find_lexer_class_for_filename

ROOT = Path(__file__).resolve().parent.parent
LINK = re.compile(r"(?<=\]\()[^()\s#:]+")
IMAGES = (".png", ".svg")
ORPHAN = "---\norphan: true\n---\n"
"""Only what is in docs/ has to be in the navigation."""


def listing(source: str, files: list[str]) -> str:
    """A page that shows a file, or those right in a folder. The search skips it, so that it finds the manual."""
    text = f"---\norphan: true\nnosearch: true\n---\n# {source}\n"
    for file in files:
        folder, name = os.path.split(file)
        if file == source or (folder == source and not name.startswith(".")):
            lexer = PlPgsqlLexer if name.endswith(".sql") else find_lexer_class_for_filename(name)
            heading = "" if file == source else f"\n## {name}\n"
            text += f"{heading}\n``````{lexer.aliases[0] if lexer else 'text'}\n{(ROOT / file).read_text()}\n``````\n"
    return text


def main(out: Path) -> None:
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=ROOT, text=True, capture_output=True, check=True).stdout.splitlines()
    files = [file for file in listed if (ROOT / file).is_file()]
    pages = [file for file in files if file.endswith(".md") and not file.startswith("site/")]
    sources = set()

    def staged(target: str) -> str:
        """Where the site has what a page links to."""
        if target == "README.md":
            return "index.md"
        if f"{target}/README.md" in pages:
            return f"{target}/README.md"
        if target.endswith((".md", *IMAGES)) or not any(f"{file}/".startswith(f"{target}/") for file in files):
            return target
        sources.add(target)
        return f"{target}.md"

    def relink(folder: str, link: re.Match[str]) -> str:
        return os.path.relpath(staged(os.path.normpath(f"{folder}/{link[0]}")), folder)

    def write(path: str, text: str) -> None:
        (out / path).parent.mkdir(parents=True, exist_ok=True)
        (out / path).write_text(text)

    for page in pages:
        folder = os.path.dirname(page) or "."
        text = (ROOT / page).read_text()
        text = LINK.sub(partial(relink, folder), text)
        if page == "README.md":
            text += (ROOT / "site/nav.md").read_text()
        elif not page.startswith("docs/"):
            text = ORPHAN + text
        write(staged(page), text)
    for source in sources:
        write(f"{source}.md", listing(source, files))
    for image in files:
        if image.endswith(IMAGES):
            write(image, "")
            shutil.copy(ROOT / image, out / image)
    shutil.copytree(ROOT / "site/reference", out / "reference")


main(Path(sys.argv[1]))
