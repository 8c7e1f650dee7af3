"""The command reads each flag and environment variable as it was meant, or refuses it."""

import json
import os
import re
from pathlib import Path

import pytest
from bed import ROOT, Bed, connect
from databases import free_port
from manual import pages
from programs import eventually
from quorlock import Client

from .helpers import Start, each_build, with_builds


def test_quotes_and_whitespace_in_variables_do_not_change_the_key(run: Start, client: Client, url: str) -> None:
    variables = {
        "QUORLOCK_EXACT_KEYS": ["false\r", '"false"', " 'OFF' ", "", '""'],
        "QUORLOCK_KEY_PREFIX": ["", "\r", "lock:\r", '"lock:"\r', "''"],
        "QUORLOCK_URL": [f'" {url} "\r'],
        "QUORLOCK_URL_FILE": ["", '""'],
        "QUORLOCK_CA_FILE": ['""\r'],
    }
    with client.lock("job"):
        for name, values in variables.items():
            for value in values:
                run("true", **{name: value}).exits(75)
        run("true", "--key-prefix=lock:\r", QUORLOCK_KEY_PREFIX="other:").exits(75)


@pytest.mark.parametrize(
    ("flags", "env", "key"),
    [([], {"QUORLOCK_EXACT_KEYS": '"Yes"\r'}, "job"), ([], {"QUORLOCK_KEY_PREFIX": "'a:' "}, "a:{job}"), (["--key-prefix="], {}, "{job}")],
)
def test_settings_select_their_key(run: Start, url: str, flags: list[str], env: dict[str, str], key: str) -> None:
    run("echo ready; read _", *flags, **env).expect("ready")
    assert connect(url).exists(key)


def test_the_password_can_come_from_a_file(run: Start, bed: Bed, url: str) -> None:
    file, as_app = bed.ask("rotate", "p/w#1"), url.replace("//", "//app@")
    run("true", f"--password-file={file}", QUORLOCK_URL=as_app).exits(0)
    run("true", QUORLOCK_PASSWORD_FILE=file, QUORLOCK_URL=as_app).exits(0)
    assert "cannot be read" in run("true", "--password-file=missing").exits(64).err


# The client options that cannot change who holds a lock or who may, or that each subcommand sets for itself.
NOT_ABOUT_SAFETY = {"ttl", "wait", "label", "server_timeout", "claim_window", "username", "password", "credentials", "language"}


def test_every_client_option_that_affects_safety_has_a_flag_and_a_variable(cli: Start, url: str) -> None:
    struct = (ROOT / "core/src/options/mod.rs").read_text().partition("pub struct ClientOptions {")[2].partition("\n}")[0]
    options = set(re.findall(r"^    pub (\w+):", struct, re.MULTILINE))
    assert options > NOT_ABOUT_SAFETY | {"restart_guard", "confirm_replicas"}
    manual = pages.page_with("| `--key-prefix`")
    ping = ["ping", "--url", url.replace("redis:", "rediss:")]  # Without TLS, no certificate is read.
    for option in options - NOT_ABOUT_SAFETY:
        name = "key_prefix" if option == "prefix" else option
        flag, variable = f"--{name.replace('_', '-')}", f"QUORLOCK_{name.upper()}"
        assert f"`{flag}`" in manual and f"`{variable}`" in manual
        # No option accepts this value, so the error shows that it has reached that option.
        for refused in [cli(*ping, f"{flag}={{"), cli(*ping, **{variable: "{"})]:
            assert re.search(f"{option}|{flag}|{variable}", refused.exits(64).err), option


def test_the_restart_guard_and_replica_confirmation_apply_to_a_job(run: Start) -> None:
    assert "only 0 of 1 replicas" in run("true", "--confirm-replicas", "1").exits(69).err
    assert "only 0 of 1 replicas" in run("true", QUORLOCK_CONFIRM_REPLICAS=' "1"\r').exits(69).err
    assert "restart_guard" in run("true", "--restart-guard", "TRUE", "--max-ttl", "1h").exits(69).err
    assert "restart_guard" in run("true", QUORLOCK_RESTART_GUARD="yes\n", QUORLOCK_MAX_TTL="1h").exits(69).err
    run("true", "--restart-guard", "off", "--confirm-replicas=0", QUORLOCK_RESTART_GUARD="on", QUORLOCK_CONFIRM_REPLICAS="1").exits(0)


@each_build
def test_ambiguous_settings_are_refused_by_name(cli: Start, url: str, tmp_path: Path) -> None:
    (tmp_path / "empty").write_text("\n")
    cases: list[tuple[str, dict[str, str | None], str]] = [
        ("ping", {"QUORLOCK_EXACT_KEYS": "none"}, 'QUORLOCK_EXACT_KEYS = "none"'),
        ("ping", {"QUORLOCK_KEY_PREFIX": '"lock:'}, "QUORLOCK_KEY_PREFIX"),
        ("ping", {"QUORLOCK_KEY_PREFIX": "lock: # the default"}, "QUORLOCK_KEY_PREFIX"),
        ("ping", {"QUORLOCK_KEY_PREFIX": "\udcfc"}, "QUORLOCK_KEY_PREFIX is not valid UTF-8"),
        ("--key-prefix=a ping --key-prefix=b", {}, "--key-prefix is given twice"),
        (f"ping --url={url} --url=", {}, '--url = ""'),
        ("ping", {"QUORLOCK_URL_FILE": "empty"}, "both QUORLOCK_URL and QUORLOCK_URL_FILE"),
        ("ping", {"QUORLOCK_URL_FILE": "empty", "QUORLOCK_URL": ""}, 'QUORLOCK_URL_FILE = "empty": the file contains no URL'),
        ("ping", {"QUORLOCK_URL_FILE": "missing", "QUORLOCK_URL": None}, 'QUORLOCK_URL_FILE = "missing": cannot read'),
        ("ping --url-file=redis://:s3cret@127.0.0.1", {}, "--url-file = (not shown)"),
    ]
    for words, env, message in cases:
        printed = cli(*words.split(), **env).exits(64).err
        assert message in printed and "s3cret" not in printed


def test_urls_from_all_flags_and_files_are_combined(cli: Start, bed: Bed, url: str, tmp_path: Path) -> None:
    a, b, c = url, *bed.servers(2)
    (tmp_path / "all").write_text(f"\ufeff# the quorum\r\n{a}\r\n\r\n'{b}', {c}\r\n")
    (tmp_path / "one").write_text(c, encoding="utf-16")

    def servers(*words: str, **env: str | None) -> list[str]:
        return [f"redis://{server['address']}" for server in json.loads(cli(*words, "--json", **env).exits().out)]

    assert servers("--url", a, "ping", "--url", b, "--url-file", "one") == [a, b, c]
    assert servers("--url", b, "ping", "--url", b) == [b]
    assert servers("ping", QUORLOCK_URL=None, QUORLOCK_URL_FILE="all\r") == [a, b, c]


def test_max_ttl_does_not_limit_a_job_on_one_server(run):
    run("true", QUORLOCK_MAX_TTL="10").exits()


def test_an_invalid_max_ttl_is_refused_by_name(cli):
    assert 'QUORLOCK_MAX_TTL = "soon"' in cli("ping", QUORLOCK_MAX_TTL="soon").exits(64).err


@with_builds("wheel")
@pytest.mark.parametrize("line", ["{}  # was {}", "'{}'\t#{}", "{},#{}", "{}#new # was {}"])
def test_a_url_in_a_comment_is_not_a_server(cli: Start, bed: Bed, url: str, tmp_path: Path, line: str) -> None:
    text = line.format(url, bed.server())
    (tmp_path / "urls").write_text(f"{text}\r\n")
    for ping in (cli("ping", "--json", "--url-file=urls"), cli("ping", "--json", QUORLOCK_URL=text)):
        assert [f"redis://{server['address']}" for server in json.loads(ping.exits().out)] == [url]


@with_builds("wheel")
@pytest.mark.parametrize("line", ["{}# {}", "{}#was {}", "{}#new, was {}", "{}#zone-1,{}#zone-2", "{}#zone-1 {}#zone-2"])
def test_an_ambiguous_comment_is_refused(cli: Start, tmp_path: Path, line: str) -> None:
    text = line.format("redis://:s3cret@127.0.0.1:1", "redis://:s3cret@127.0.0.1:2")
    (tmp_path / "urls").write_text(f"{text}\r\n")
    for ping in (cli("ping", "--url-file=urls"), cli("ping", "--url", text), cli("ping", QUORLOCK_URL=text)):
        error = ping.exits(64).err
        assert "put a space before a comment" in error and "s3cret" not in error


@with_builds("wheel")
@pytest.mark.parametrize("line", ["tcp://:s3cret@127.0.0.1:3", "redis://:s3cret@127.0.0.1:3#was redis://127.0.0.1:4"])
def test_an_error_in_a_url_file_names_the_file_and_the_line(cli: Start, tmp_path: Path, line: str) -> None:
    (tmp_path / "urls").write_text(f"# the quorum\nredis://127.0.0.1:1, redis://127.0.0.1:2\n\n{line}\n")
    for program in (cli("ping", "--url-file=urls"), cli("run", "job", "--", "true", QUORLOCK_URL=None, QUORLOCK_URL_FILE="urls")):
        error = program.exits(64).err
        assert 'line 4 of "urls" = (not shown): ' in error and "s3cret" not in error


@with_builds("wheel")
def test_fragments_on_lines_of_their_own_do_not_shrink_a_quorum(cli: Start, bed: Bed, url: str) -> None:
    urls = [f"{server}#zone-{i}" for i, server in enumerate([url, bed.server(), bed.server()])]
    assert len(json.loads(cli("ping", "--json", QUORLOCK_URL="\n".join(urls)).exits().out)) == 3


@with_builds("wheel")
@pytest.mark.parametrize("words", ["ping", "status", "status job", "break job --yes", "run job -- true"])
def test_every_file_may_be_a_pipe(cli: Start, start: Start, bed: Bed, tmp_path: Path, words: str) -> None:
    names = "-subj /CN=localhost -addext subjectAltName=DNS:localhost"
    start(*f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert {names}".split()).exits()
    port, cert = free_port(), tmp_path / "cert"
    bed.server("--requirepass", "pw", "--tls-port", port, "--tls-cert-file", cert, "--tls-ca-cert-file", cert, "--tls-key-file", tmp_path / "key")
    for name, writer in {"urls": f"echo rediss://localhost:{port}", "password": "echo pw", "ca": "cat cert", "identity": "cat cert key"}.items():
        os.mkfifo(tmp_path / name)
        start("sh", "-c", f"{writer} > {name}")
    flags = "--url-file=urls --password-file=password --ca-file=ca --client-cert=identity --client-key=identity"
    assert "warning" not in cli(*flags.split(), *words.split()).exits().err


@with_builds("wheel")
def test_a_rejected_password_is_reported_with_its_whitespace(cli: Start, bed: Bed, url: str, tmp_path: Path) -> None:
    bed.cmd(0, "ACL", "SETUSER", "app", "on", ">s3cret", ">spaced ", "~*", "&*", "+@all")
    file, flags = tmp_path / "password", ["--password-file=password", "--url", url.replace("//", "//app@")]
    for text, words in {"s3cret  \n": "ping", "s3cret\n \n": "status", "\ns3cret": "run job -- true"}.items():
        file.write_text(text)
        printed = repr(cli(*flags, *words.split()).exits(69 if words == "ping" else 77))
        assert "password_file has leading or trailing whitespace" in printed and "s3cret" not in printed
    for text, status in {"s3cret\n\n": 0, "spaced \n": 0, "wrong\n": 77}.items():
        file.write_text(text)
        assert "whitespace" not in cli(*flags, "status").exits(status).err


@with_builds("wheel")
def test_one_year_is_accepted(run: Start, url: str) -> None:
    run("true", "--once=1y").exits()
    assert 364 < connect(url).ttl("lock:{job}:result") / 86400 <= 365
    assert "365 days" in run("true", "--once=365d1h").exits(64).err


def test_a_library_reconnects_with_a_password_from_a_pipe(bed: Bed, url: str) -> None:
    bed.ask("rotate", "other")
    reader, writer = os.pipe()
    os.write(writer, b"pw\n")
    os.close(writer)
    with open(reader), Client(url.replace("//", "//app@"), password_file=f"/dev/fd/{reader}") as client:
        assert client.ping(10)[0].error == "wrong user or password"
        bed.ask("rotate", "pw")
        eventually(lambda: client.ping(10)[0].error is None)
