"""Decides which breaks the changelog allows. A break is a message that starts with the item's full name and ": "."""

import re
from pathlib import Path

from .releases import version


def compare(released, current):
    """Compares two mappings from a name to its definition. New names are allowed."""
    removed = [f"{name}: removed" for name in released if name not in current]
    return removed + [f"{name}: changed from `{old}` to `{current[name]}`" for name, old in released.items() if current.get(name, old) != old]


def section(text, level, title):
    """Returns the Markdown under a heading, up to the next one of that level or above. A remark in parentheses may follow the title."""
    found = re.search(rf"^#{{{level}}} {re.escape(title)}(?: \([^\n]*\))?\n(.*?)(?=^#{{1,{level}}} |\Z)", text, re.M | re.S)
    return found[1] if found else ""


def upgrade_steps(release, tree):
    """Returns the first cell of each step from the release to the tree's version. The second cell names remedies, which must not break."""
    old, new = (version((folder / "Cargo.toml").read_text()) for folder in (release, tree))
    table = section(section((tree / "CHANGELOG.md").read_text(), 2, new), 3, f"Upgrading from {old}")
    return re.findall(r"^\|(.*?)(?<!\\)\|", table, re.M)


def named_items(steps, language):
    """Returns the names in backticks. With a language, only the steps that mention it count, because some languages spell names alike."""
    mention = re.compile(rf"(?<!\w){re.escape(language)}(?!\w)" if language else "")
    return {name for step in steps if mention.search(step) for name in re.findall(r"`([^`]+)`", step)}


def without_step(breaks, steps, language=None):
    """Returns the breaks that no step names. The step for a removed type, module or subcommand also covers its members."""
    named = named_items(steps, language)
    removed = [name for name in named if any(message.startswith(f"{name}: removed") for message in breaks)]
    members = tuple(name + separator for name in removed for separator in ("::", ".", " "))
    return sorted({message for message in breaks if message.partition(": ")[0] not in named and not message.startswith(members)})


def with_source_lines(errors, folder):
    """Appends to each compiler error the line that it points at."""
    found = []
    for error in errors:
        place = re.match(r"(\S+?)[:(](\d+)", error)
        found.append(f"{error}\n    {Path(folder, place[1]).read_text().splitlines()[int(place[2]) - 1].strip()}" if place else error)
    return found


def errors_without_step(errors, steps, language):
    """Returns the errors in a sample program that no step explains. A compiler does not print full names, so the last part of one counts."""
    members = {re.split(r"\W", name)[-1] for name in named_items(steps, language) if re.fullmatch(r"quorlock[.:/]\S*\w", name)}
    return [error for error in errors if members.isdisjoint(re.findall(r"\w+", error))]


def assert_none(breaks):
    assert not breaks, "undo these breaks, or give each a step in CHANGELOG.md, as tests/compatibility/README.md describes:\n" + "\n".join(breaks)


def assert_reported(breaks, *parts):
    """Fails unless each string is part of a message."""
    missing = [part for part in parts if not any(part in message for message in breaks)]
    assert not missing, f"{missing} not among:\n" + "\n".join(breaks)
