"""What the command prints: warnings, but no raw control characters and no secrets."""

import json

from bed import Bed
from quorlock import Client

from .helpers import Start, each_build, with_builds


@with_builds("wheel")
def test_all_output_escapes_control_characters_and_direction_overrides(cli: Start, client: Client) -> None:
    name = "größe\x1b[31m\x9b2J\x7f\u202e\u2066\u2028\r\nforged"
    with client.lock(name, label=name):
        (lock,) = json.loads(cli("status", "--json").exits().out)
        assert lock["name"] == lock["holder"]["label"] == name
        for words in (
            ["status"],
            ["status", "--json"],
            ["status", "first", name],
            ["status", f"--{name}"],
            ["ping", f"--wait={name}"],
            ["run", name, "--", "true"],
            [name],
        ):
            printed = repr(cli(*words).exits(None))
            assert "größe" in printed and "\nforged" not in printed and printed.replace("\n", "").isprintable(), words


@with_builds("wheel")
def test_a_command_in_one_word_is_neither_printed_nor_stored(cli: Start, bed: Bed) -> None:
    bed.ask("monitor", 0, "start")
    for word in ("redis-cli -u redis://:s3cret@127.0.0.1 ping", "mysql -ps3cret", "PGPASSWORD=s3cret psql"):
        printed = cli("run", "job", "--", word).exits(127).err
        assert "sh -c" in printed and "s3cret" not in printed + cli("run", "job", word).exits(64).err
        assert "s3cret" not in cli("run", "job", "--wait", word).exits(64).err
    assert "s3cret" not in str(bed.commands(0))
    assert "5 minuts" in cli("run", "job", "--wait", "5 minuts", "--", "true").exits(64).err


@each_build
def test_a_warning_of_the_core_is_printed_once(cli: Start, bed: Bed) -> None:
    bed.cmd(0, "CONFIG", "SET", "maxmemory", "1gb")
    bed.cmd(0, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    for words in (["run", "job", "--", "true"], ["status", "job"], ["ping"]):
        (line,) = cli(*words).exits().err.splitlines()
        assert line.startswith("quorlock: warning: the server may evict locks")
        assert cli("--quiet", *words).exits().err == ""
