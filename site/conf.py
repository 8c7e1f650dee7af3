"""How Sphinx makes the site: `make docs`. A warning fails the build, so no link, anchor or page is lost."""

import __future__
import atexit
import re
import sys
import tomllib
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

from pygments.lexers import TextLexer
from sphinx.application import Sphinx
from sphinx.util import logging

sys.path.insert(0, str(Path(__file__).parent))
import references

ROOT = Path(__file__).resolve().parent.parent
PYTHON = ROOT / "bindings-python/python"
C = ROOT / "target/docs/c/xml"
CODE = re.compile(r"`[^`]+`")
NAME = re.compile(r"`[\w.]*\w`")
ERROR = re.compile(r"(?<![`.\w])([A-Z]\w+Error)(?![`\w])")

project = "quorlock"
version = release = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]

extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon", "breathe", "sphinx_copybutton"]

smartquotes = False
exclude_patterns = ["reference/typescript/index.md"]

html_theme = "furo"
html_title = f"quorlock {version}"
html_show_copyright = False
html_copy_source = False
html_static_path = ["static"]
html_css_files = ["site.css"]
html_search_scorer = str(ROOT / "site/scorer.js")

# Anchors as code hosts make them.
myst_heading_anchors = 6
myst_heading_slug_func = "github"
myst_enable_extensions = ["alert", "attrs_inline", "gfm_autolink", "html_image", "strikethrough", "tasklist"]
# The site is HTML, the one format in which MyST supports the strikethrough that marks a deprecated option.
suppress_warnings = ["myst.strikethrough"]

default_role = "py:obj"
add_module_names = False
python_use_unqualified_type_names = True
python_maximum_signature_line_length = 90
toc_object_entries_show_parents = "hide"
c_maximum_signature_line_length = 90
autodoc_member_order = "bysource"
autodoc_preserve_defaults = True
autodoc_mock_imports = ["django", "redis"]
napoleon_use_rtype = False

breathe_projects = {"c": str(C), "cpp": str(ROOT / "target/docs/cpp/xml")}
breathe_default_project = "c"
breathe_domain_by_extension = {"h": "c"}


class Exit:
    """Replaces the native wrapper of `__exit__`. As there, a class shows the wrapped method."""

    function = None

    def __init__(self, normal: object, interrupted: object) -> None:
        self.normal = normal

    def __get__(self, instance: object, owner: type | None = None) -> object:
        return self.normal


def import_python() -> None:
    """Imports the package, with the type stub in place of its native module."""
    native = ModuleType("quorlock._quorlock")
    stub = re.sub(r"^from \..*\n", "", (PYTHON / "quorlock/_quorlock.pyi").read_text(), flags=re.M)
    exec(compile(stub, "_quorlock.pyi", "exec", __future__.annotations.compiler_flag), native.__dict__)
    # The stub has no values and no bodies. Importing the package reads the constants and calls these two.
    vars(native).update(dict.fromkeys(native.__annotations__, 0), VERSION=version, error_classes=dict, Exit=Exit)
    sys.modules[native.__name__] = native
    sys.path.insert(0, str(PYTHON))
    sys.dont_write_bytecode = True
    # The exit handler needs the native module.
    atexit.unregister(import_module("quorlock._events")._exit)


def from_markdown(app: Sphinx, what: str, name: str, obj: object, options: object, lines: list[str]) -> None:
    """Converts the Markdown in docstrings to reStructuredText. It must run before Napoleon converts Args, Returns and Raises."""
    if not any(lines):
        logging.getLogger(__name__).warning("%s has no documentation", name)
    blocks = "\n".join(lines).split("\n\n")
    for i, block in enumerate(blocks):
        if not block.startswith("    "):
            # What is a name becomes a link, if there is one; other code stays as it is.
            block = CODE.sub(lambda code: code[0] if NAME.fullmatch(code[0]) else f"`{code[0]}`", block)
            blocks[i] = block = ERROR.sub(r"`\1`", block)
        if block.startswith("    ") and not blocks[i - 1].startswith(("    ", ".. code-block")):
            blocks[i] = f".. code-block:: python\n\n{block}"
    lines[:] = "\n\n".join(blocks).split("\n")


def without_native(
    app: Sphinx, what: str, name: str, obj: object, options: object, arguments: str | None, result: str | None
) -> tuple[str, None] | None:
    """Hides the constructors of classes that only a client creates."""
    return ("", None) if what == "class" and arguments and arguments.startswith("(native") else None


def complete(app: Sphinx, page: str, source: list[str]) -> None:
    """Fills in the references. Makes HTML anchors known to the check of links, and leaves out what only rustdoc understands."""
    if page == "reference/python":
        source[0] += references.python()
    if page == "reference/c":
        source[0] += references.c(C / "index.xml")
    source[0] = re.sub(r'<a id="([\w-]+)"></a>', r"[]{#\1}", source[0])
    source[0] = re.sub(r"^```rust,\w+$", "```rust", source[0], flags=re.M)


def setup(app: Sphinx) -> dict[str, Any]:
    app.add_lexer("redis", TextLexer)
    app.connect("autodoc-process-docstring", from_markdown, priority=400)
    app.connect("source-read", complete)
    app.connect("autodoc-process-signature", without_native)
    import_python()
    return {"parallel_read_safe": True}
