"""The recipes of docs/orms.md, the tested cells of the table in README.md, and where their packages are installed."""

import re

from bed import ROOT
from manual import pages

from .matrix import case

ORMS = ROOT / "target/orms"
COLUMNS = [["postgresql"], ["mysql", "mysql-9"], ["sqlite"]]
PAGE = pages.page_with("\n## Alembic\n")
TABLE = (ROOT / "tests/integrations/fenced/README.md").read_text(encoding="utf-8")
ROWS = re.findall(r"^\| \[(.+)\]\(\S+/orms\.md#(.+)\) \| (\S+) \|(.*)\|$", TABLE, re.MULTILINE)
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
    return pages.blocks(r"\w+ fragment", pages.sections(PAGE)[anchor])
