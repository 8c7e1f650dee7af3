"""What the tests of the manual's web applications share."""

import contextlib
import sqlite3
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from quorlock.sql import create_fence_table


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
