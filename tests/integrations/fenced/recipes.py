"""The recipes of docs/orms.md, the tested cells of its table, and where their packages are installed."""

import re

from bed import ROOT

from .matrix import case

ORMS = ROOT / "target/orms"
COLUMNS = [["postgresql"], ["mysql", "mysql-9"], ["sqlite"]]
ROWS = re.findall(r"^\| \[(.+)\]\(#(.+)\) \| (\S+) \|(.*)\|$", (ROOT / "docs/orms.md").read_text(), re.MULTILINE)
CELLS = [
    case(database, library, anchor, language)
    for library, anchor, language, cells in ROWS
    for databases, cell in zip(COLUMNS, cells.split("|"), strict=True)
    for database in databases
    if cell.strip() == "tested"
]
assert len(CELLS) > len(ROWS) > 20, "the table has changed its format"


def recipes(anchor):
    """Returns the code blocks below the heading with this anchor."""
    for section in (ROOT / "docs/orms.md").read_text().split("\n## ")[1:]:
        if re.sub(r"[^\w -]", "", section.partition("\n")[0].lower()).replace(" ", "-") == anchor:
            return re.findall(r"```\w+ fragment\n(.*?)```", section, re.DOTALL)
    raise LookupError(anchor)
