"""Reads the table of events and backends from the manual."""

import re
from dataclasses import dataclass

from bed import ROOT

NOT_APPLICABLE = "–"
DOCUMENTED_FAULTS = {"lost", "overlap", "late", "stalled"}


@dataclass
class Cell:
    delay: float
    faults: set[str]


def read_table():
    """Returns the cells by event and backend. A cell is None where the event does not apply."""
    text = (ROOT / "docs/backends.md").read_text()
    header, _, *rows = re.search(r"^\| Event \|.*?(?=\n\n)", text, re.MULTILINE | re.DOTALL)[0].splitlines()
    backends = split(header)[1:]
    return {(event, backend): parse(cell) for event, *cells in map(split, rows) for backend, cell in zip(backends, cells, strict=True)}


def split(row):
    return [cell.strip() for cell in row.strip("|").split("|")]


def parse(cell):
    if cell == NOT_APPLICABLE:
        return None
    delay, *faults = cell.split(", ")
    assert set(faults) <= DOCUMENTED_FAULTS, cell
    return Cell(float(delay.removesuffix(" s")), set(faults))
