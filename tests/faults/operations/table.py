"""Reads the tables of events and of budgets in README.md, and the manual's table of TTLs."""

import re
from dataclasses import dataclass
from pathlib import Path

from manual import pages

README = Path(__file__).with_name("README.md").read_text()
NOT_APPLICABLE = "–"
DOCUMENTED_FAULTS = {"lost", "late", "stalled", "first call"}


@dataclass
class Cell:
    delay: float
    faults: set[str]


def read_table():
    """Returns the cells by event and backend. A cell is None where the event does not apply."""
    return read(README, "Event", parse)


def read_budgets():
    """Returns the budgets of a healthy system, by what is counted and by backend."""
    return read(README, "At most", int)


def read_ttls() -> dict[str, float]:
    """Returns the TTL that survives a failover, by the first word of the deployment."""
    cells = read(pages.MANUAL, "Deployment", str).items()
    return {row.split()[0].strip(","): float(cell.removesuffix(" s")) for (row, column), cell in cells if column == "TTL"}


def read(text, corner, parse_cell):
    header, _, *rows = pages.only(re.findall(rf"^\| {corner} \|.*\n(?:\|.*\n)+", text, re.MULTILINE), corner).splitlines()
    backends = split(header)[1:]
    return {(row, backend): parse_cell(cell) for row, *cells in map(split, rows) for backend, cell in zip(backends, cells, strict=True)}


def split(row):
    return [cell.strip() for cell in row.strip("|").split("|")]


def parse(cell):
    if cell == NOT_APPLICABLE:
        return None
    delay, *faults = cell.split(", ")
    assert set(faults) <= DOCUMENTED_FAULTS, cell
    return Cell(float(delay.removesuffix(" s")), set(faults))
