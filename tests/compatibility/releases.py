"""The last release, and access to its files and to those of the working tree."""

import shutil
import subprocess
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LAST_RELEASE = "da7ab3d4"


def run(*command, check=True, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert not check or done.returncode == 0, f"{' '.join(map(str, command))} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done


def extract(release, folder):
    """Writes the files of a release into `folder`, and returns it."""
    found = run("git", "cat-file", "-e", f"{release}^{{commit}}", cwd=ROOT, check=False)
    assert found.returncode == 0, f"this clone lacks the commit {release}: run `git fetch --unshallow`"
    run(ROOT / "tools/extract_commit.sh", release, folder, cwd=ROOT)
    return folder


def copy(folder, *paths):
    """Copies files and folders of the working tree into `folder`, and returns it."""
    for path in paths:
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        if (ROOT / path).is_dir():
            shutil.copytree(ROOT / path, folder / path, ignore=shutil.ignore_patterns("node_modules", "__pycache__"))
        else:
            shutil.copy(ROOT / path, folder / path)
    return folder


def edit(path, *replacements):
    """Replaces the first occurrence of each string in a file."""
    text = path.read_text()
    for old, new in replacements:
        assert old in text, f"{path} does not contain {old!r}"
        text = text.replace(old, new, 1)
    path.write_text(text)


def version(manifest):
    """Returns the version in the text of the workspace's Cargo.toml."""
    return tomllib.loads(manifest)["workspace"]["package"]["version"]
