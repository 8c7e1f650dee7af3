"""A user's project, into which the tests install the packages."""

import os
import re
import shutil
from pathlib import Path

from manual import pages
from rehearsal import WORK, run, search_path

BUILD = WORK / "tree/target"


class Project:
    """An empty folder, and a PATH without a Rust or C compiler."""

    def __init__(self, folder: Path, tools: Path, url: str) -> None:
        self.folder = folder
        self.url = url
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("PYO3_", "CARGO_TARGET_DIR", "PIP_"))}
        self.env |= {"PATH": str(tools), "PIP_CONFIG_FILE": os.devnull, "npm_config_cache": str(folder / ".npm")}

    def use(self, *folders: object) -> None:
        self.env["PATH"] = search_path(*folders, self.env["PATH"])

    def use_node(self) -> None:
        """Add only Node.js, because its folder may also have a compiler."""
        folder = self.folder.with_name(f"{self.folder.name}-node")
        folder.mkdir(exist_ok=True)
        for name in ("node", "npm", "npx"):
            if not (folder / name).exists():
                (folder / name).symlink_to(shutil.which(name))
        self.use(folder)

    def run(self, *command: object) -> str:
        return run(*command, cwd=self.folder, env=self.env)

    def write(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        return name

    def example(self, language: str, name: str) -> str:
        code = pages.blocks(rf"{language}\b.*", pages.README)[0]
        assert "redis://localhost" in code
        return self.write(name, code.replace("redis://localhost", self.url))

    def acquires(self, *command: object) -> None:
        assert re.fullmatch(r"lock acquired, fencing token \d+\n", self.run(*command))

    def runs_a_job(self, command: object) -> None:
        assert self.run(command, "run", "backup", "--url", self.url, "--", "echo", "one machine at a time") == "one machine at a time\n"


def use_rust(project: Project, target: Path) -> None:
    project.use(os.environ["PATH"])
    project.env["CARGO_TARGET_DIR"] = str(target)


def copy_compiled_dependencies(target: Path) -> None:
    """Fill a target folder for another copy of the source. In a shared one, cargo would mistake that build for the workspace's own."""
    shutil.copytree(BUILD / "ci", target / "ci", ignore=shutil.ignore_patterns("incremental", "*quorlock*", "workspace?hack*"))
