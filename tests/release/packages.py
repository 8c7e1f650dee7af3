"""Looks into the wheel, the sdist and the crate that are given: what has to be in them is there, and nothing else."""
import re
import sys
import sysconfig
import tarfile
import zipfile
from pathlib import Path

LICENCES = {"LICENSE-MIT", "LICENSE-APACHE"}
MODULE = f"quorlock/_quorlock.abi3-{sysconfig.get_config_var('MULTIARCH')}.so"
# By the end of a package's name: what has to be there, and what may be.
EXPECTED = {
    ".whl": (
        {"quorlock/__init__.py", MODULE, "quorlock/_quorlock.pyi", "quorlock/py.typed", "_quorlock_command/__init__.py"},
        rf"quorlock/(_?[a-z]\w+/)?\w+\.(py|pyi|typed)|{MODULE}|_quorlock_command/__init__\.py|quorlock-[^/]+\.dist-info/.+",
    ),
    ".tar.gz": (
        {"Cargo.lock", "build_backend.py", "core/src/lib.rs", "bindings-python/src/lib.rs", "workspace-hack/Cargo.toml"} | LICENCES,
        r"(PKG-INFO|README\.md|LICENSE-[\w-]+|(Cargo|pyproject)\.\w+|build_backend\.py)"
        r"|(core|cli|bindings-python|workspace-hack)/([\w.-]+|src/.+\.(rs|lua|sql|txt))|python/quorlock/(_?[a-z]\w+/)?\w+\.(py|pyi|typed)"
        r"|python/_quorlock_command/__init__\.py",
    ),
    ".crate": ({"Cargo.toml", "src/lib.rs"} | LICENCES, r"Cargo\..+|README\.md|\.cargo_vcs_info\.json|LICENSE-\w+|src/.+\.(rs|lua|sql|txt)"),
}


def content(path: str) -> set[str]:
    if path.endswith(".whl"):
        return set(zipfile.ZipFile(path).namelist())
    return {name.partition("/")[2] for name in tarfile.open(path).getnames()}


for package in sys.argv[1:]:
    names = content(package)
    needed, allowed = next(expected for end, expected in EXPECTED.items() if package.endswith(end))
    if package.endswith(".whl"):
        if "-cp315-abi3-" not in package:
            sys.exit(f"{package}: one wheel is to do for every supported Python")
        needed = needed | {f"quorlock-{Path(package).name.split('-')[1]}.dist-info/licenses/{name}" for name in LICENCES | {"LICENSE-THIRD-PARTY"}}
    if missing := needed - names:
        sys.exit(f"{package} lacks {sorted(missing)}")
    if strange := [name for name in names if not re.fullmatch(allowed, name)]:
        sys.exit(f"{package} has {sorted(strange)}")
    print(f"ok {package.rpartition('/')[2]}: {len(names)} files")
