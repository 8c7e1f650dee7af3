"""The recipes of docs/orms.md, and where their packages are installed."""

import re

from bed import ROOT

ORMS = ROOT / "target/orms"


def recipes(anchor):
    """Returns the code blocks below the heading with this anchor."""
    for section in (ROOT / "docs/orms.md").read_text().split("\n## ")[1:]:
        if re.sub(r"[^\w -]", "", section.partition("\n")[0].lower()).replace(" ", "-") == anchor:
            return re.findall(r"```\w+ fragment\n(.*?)```", section, re.DOTALL)
    raise LookupError(anchor)
