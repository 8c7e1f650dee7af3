"""Writes the owner's settings into the manifests of a throwaway checkout, before its packages are built. Usage: configure.py CHECKOUT"""

import json
import sys
from pathlib import Path
from xml.sax.saxutils import escape

from settings import ReleaseError, Settings, read_settings


def replace(path: Path, old: str, new: str) -> None:
    text = path.read_text(encoding="utf-8")
    if old not in text:
        raise ReleaseError(f"cannot configure {path}: it does not contain {old!r}")
    path.write_text(text.replace(old, new), encoding="utf-8")


def configure(root: Path, settings: Settings) -> None:
    url = settings.repository_url
    npm_manifest = root / "bindings-node/package.json"
    if not npm_manifest.is_file():
        raise ReleaseError(f"CHECKOUT is {str(root)!r}, which is not a checkout of quorlock")
    manifest = json.loads(npm_manifest.read_text(encoding="utf-8"))
    if "repository" in manifest:
        raise ReleaseError(f"CHECKOUT is {str(root)!r}, which is configured already: use a fresh one")
    # platforms.js reads `platformScope`.
    manifest |= {"repository": {"type": "git", "url": f"git+{url}.git"}, "platformScope": settings.npm_scope}
    npm_manifest.write_text(json.dumps(manifest, indent=2) + "\n", encoding="utf-8")

    replace(root / "core/Cargo.toml", "[package]\n", f'[package]\nrepository = "{url}"\n')
    replace(root / "bindings-python/pyproject.toml", "[project.scripts]\n", f'[project.urls]\nRepository = "{url}"\n\n[project.scripts]\n')

    parent = root / "bindings-java/pom.xml"
    for pom in [parent, *root.glob("bindings-java/*/pom.xml")]:
        replace(pom, "<groupId>quorlock</groupId>", f"<groupId>{settings.maven_group}</groupId>")
    # Without these attributes, each module would append its name to the URLs.
    replace(parent, "<project ", '<project child.project.url.inherit.append.path="false" ')
    metadata = f"""\
  <url>{url}</url>
  <scm child.scm.url.inherit.append.path="false" child.scm.connection.inherit.append.path="false">
    <url>{url}</url>
    <connection>scm:git:{url}.git</connection>
  </scm>
  <developers>
    <developer><name>{escape(settings.maintainer)}</name><url>{url}</url></developer>
  </developers>
"""
    replace(parent, "  <licenses>\n", f"{metadata}  <licenses>\n")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        configure(Path(sys.argv[1]), read_settings())
    except ReleaseError as error:
        sys.exit(str(error))
