"""Turns a page of the manual into files and commands that a test can run."""

import contextlib
import re
import shlex
import sqlite3
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from bed import ROOT
from quorlock.sql import create_fence_table


def write_page(name, folder, port, changes):
    """Calls `write_blocks` for a page, with `port` as the port of its server."""
    return write_blocks((ROOT / f"docs/{name}.md").read_text().replace("8000", str(port)), folder, changes)


def write_blocks(text, folder, changes):
    """Writes each code block that starts with a file name, after applying the (old, new) changes. Returns the changed page."""
    for old, new in changes:
        assert old in text, f"the page does not contain {old!r}"
        text = text.replace(old, new)
    for file, code in re.findall(r"```[\w, ]+\n(?:#|//) (\S+)\n(.*?)```", text, re.DOTALL):
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text(code)
    return text


def commands(text):
    """Returns the commands of the page's first shell block."""
    return [shlex.split(line) for line in text.split("```sh\n")[1].split("```")[0].splitlines()]


def start_django_project(start, folder):
    """Creates the project that the Django page adds its files to."""
    start("django-admin", "startproject", "shop", ".").exits()
    with open(folder / "shop/settings.py", "a") as settings:
        settings.write("INSTALLED_APPS = ['shop', 'django.contrib.sessions']\nMIDDLEWARE = ['shop.locks.TryLater']\n")
    (folder / "shop/migrations").mkdir()
    (folder / "shop/migrations/__init__.py").touch()
    # The tests serve requests before they migrate.
    with contextlib.closing(sqlite3.connect(folder / "db.sqlite3")) as db:
        create_fence_table(db)


def fetch(port, path, data=None):
    """Returns the response's body, or its status if that is an error."""
    try:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", data, 60) as response:
            return response.read().decode()
    except HTTPError as error:
        return error.code
