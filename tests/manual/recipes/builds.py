"""Turns a page into a program. A build writes the page's files with a short TTL and the test's addresses, and returns the command."""

import contextlib
import json
import os
import re
import shlex
import shutil
import sqlite3
from pathlib import Path

from bed import ROOT
from programs import eventually
from quorlock.sql import create_fence_table

from ..pages import blocks, write_blocks
from ..web import start_django_project

TTL = 3
PROFILE = os.environ.get("PROFILE", "ci")
LIBRARIES = ROOT / "target/recipes"

SETTINGS = [
    (r".*simulates a deploy.*\n", ""),
    (r'(quorlock\.\w*Client)\(("redis://localhost"|os.environ\["QUORLOCK_URL"\])\)', r'\1(os.environ["QUORLOCK_URL"], ttl=$TTL)'),
    (r"new Client\('redis://localhost'\)", "new Client(process.env.QUORLOCK_URL)"),
    (r"\((process.env.QUORLOCK_URL!?)\)", r"(\1, { ttl: $TTL_000 })"),
    (r"Client\.create\(.*\)", 'Client.builder(System.getenv("QUORLOCK_URL")).ttl(Duration.ofSeconds($TTL)).build()'),
    (r'Client::new\("redis://localhost"\)', "work::new_client()"),
    (r'Client::builder\(env::var\("QUORLOCK_URL"\)\?\)', r"\g<0>.ttl(Duration::from_secs($TTL))"),
    (r'bind\("127.0.0.1:8000"\)', 'bind(("127.0.0.1", env::var("PORT")?.parse()?))'),
    (r'\*url = "redis://localhost"', '*url = getenv("QUORLOCK_URL")'),
    (r"quorlock_client_new\(&url, 1, NULL,", "new_client(url, $TTL,"),
    (r"(quorlock run \w+)", r"\1 --ttl=$TTLs"),
    (r'("quorlock", "run", "\w+",)', r'\1 "--ttl=$TTLs",'),
    (r"listen\(8000", "listen(Number(process.env.PORT)"),
    (r"port: 8000", "port: Number(process.env.PORT)"),
    (r"\b8000\b", "$PORT"),
    (r"(?m)^# \S+\.py\n", r"\g<0>import os, work\n"),
    (r"(?m)^// \S+\.m[jt]s\n", r"\g<0>import * as work from './work.mjs'\n"),
    (r"#include <unistd.h>\n", r'\g<0>#include "work.h"\n'),
    (r"// (worker|main).rs\n", r"\g<0>mod work;\n"),
]
"""What changes in every page, as regular expressions. $TTL is the recipe's, in seconds."""


def build(recipe, folder, start):
    text = recipe.page()
    for old, new in [recipe.work, *recipe.changes]:
        assert old in text, f"the page of {recipe.file} does not contain {old!r}"
        text = text.replace(old, new)
    for pattern, replacement in SETTINGS:
        text = re.sub(pattern, replacement.replace("$TTL", str(recipe.ttl)), text)
    if recipe.file.startswith("shop/"):
        start_django_project(start, folder)
    shutil.copytree(Path(__file__).with_name("work"), folder, dirs_exist_ok=True)
    write_blocks(text, folder, [])
    return recipe.build(text, folder, start)


def script(*command):
    return lambda text, folder, start: command


def with_accounts(build):
    """Creates the database of a page first."""

    def create_and_build(text, folder, start):
        with contextlib.closing(sqlite3.connect(folder / "bank.db")) as db:
            db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE account AS SELECT 1 AS id, 0 AS balance")
            create_fence_table(db)
        return build(text, folder, start)

    return create_and_build


def printed(beginning, *more, after=None):
    """The page's own command that begins so, with `more` arguments. `after` names a command of the page that compiles it."""

    def build(text, folder, start):
        def find(beginning):
            return shlex.split(re.search(rf"(?m)^{re.escape(beginning)}.*", "".join(blocks("sh", text)))[0])

        if after:
            start(*find(after)).exits()
        return [*find(beginning), *more]

    return build


def crontab(text, folder, start):
    return shlex.split(re.search("quorlock run .*", (folder / "crontab").read_text())[0])


def cronjob(text, folder, start):
    return json.loads(re.search("command: (.*)", (folder / "cronjob.yaml").read_text())[1])


def c(source):
    def build(text, folder, start):
        # Other parts of `make test-all` replace the library meanwhile, so it can be missing for a moment.
        library = eventually(lambda: shutil.copy(ROOT / f"target/{PROFILE}/libquorlock.so", folder / "libquorlock.so.0"))
        flags = ["-std=c23", "-Wall", "-Wextra", "-Werror", "-pthread", f"-DTTL={TTL}", f"-I{ROOT}/include", f"-Wl,-rpath,{folder}"]
        start("cc", *flags, source, library, "-o", "program").exits()
        return ["./program"]

    return build


def rust(*arguments):
    def build(text, folder, start):
        messages = map(json.loads, (LIBRARIES / "cargo.json").read_text().splitlines())
        artifacts = [(message["target"]["name"], message["filenames"][0]) for message in messages if "filenames" in message]
        crates = dict(artifacts)
        # Cargo builds each crate in its own folder.
        folders = sorted({f"-Ldependency={Path(file).parent}" for _, file in artifacts})
        externs = [f"--extern={name}={crates[name]}" for name in ("quorlock", "tokio", "axum", "sqlx")]
        start("rustc", "--edition=2024", *folders, *externs, *arguments, "-o", "program", TTL=str(TTL)).exits()
        return ["./program"]

    return build


def java(main, *sources):
    def build(text, folder, start):
        path = f"classes:{LIBRARIES}/jars/*"
        start("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", path, "-d", "classes", "Work.java", *sources).exits()
        return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", path, main]

    return build


def spring(*properties, cron="-"):
    def build(text, folder, start):
        # The page leaves out the imports. The Java tests have the same classes with them.
        sources = ["Application.java", "Stock.java", "Orders.java", "Reports.java"]
        for name in sources:
            imports = (ROOT / "bindings-java/adapter-tests/src/test/java/example" / name).read_text().partition("\n@")[0]
            (folder / name).write_text(imports + (folder / name).read_text())
        command = java("example.Web", "Web.java", "Store.java", *sources)(text, folder, start)
        server = ["--server.address=127.0.0.1", "--server.port=$PORT", "--server.tomcat.threads.max=40"]
        return [*command, *server, f"--report.cron={cron}", *properties]

    return build


def spring_starter(text, folder, start):
    """Serves the page's controller. The starter reads QUORLOCK_URL."""
    controller = folder / "Imports.java"
    packages = ["org.springframework.http", "org.springframework.web.bind.annotation", "quorlock", "quorlock.spring.boot"]
    controller.write_text("package example;\n" + "".join(f"import {name}.*;\n" for name in packages) + controller.read_text())
    command = java("example.Starter", "Starter.java", "Store.java", controller.name)(text, folder, start)
    return [*command, "--server.address=127.0.0.1", "--server.port=$PORT", "--server.tomcat.threads.max=40", f"--quorlock.ttl={TTL}s"]
