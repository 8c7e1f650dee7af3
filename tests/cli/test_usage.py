"""Usage errors, `--help` and shell completion."""

import pytest

from .helpers import each_build


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("run job --ttl 30x -- true", "'30x' for '--ttl"),
        ("run job --ttl 10ms -- true", "at least 1s"),
        ("run job --wait -1 -- true", "'-1' for '--wait"),
        ("run job --wait nan -- true", "such as"),
        ("run job --once=2y -- true", "over a year"),
        ("run job --permits 0 -- true", "'0' for '--permits"),
        ("run job --permits -2 -- true", "at least 1"),
        ("run job --permits 2 --shared -- true", "cannot be used with"),
        ("run job --shared --once -- true", "cannot be used with"),
        ("run job --max-time 0 -- true", "'0' for '--max-time"),
        ("run job --kill-after 5 -- true", "--max-time"),
        ("run job true", "-- <COMMAND>"),
        ("run } -- true", 'name = "}"'),
        ("run job --ttl=redis://127.0.0.1?password=s3cret -- true", "(not shown)"),
        ("run job --cron @daily -- true", "similar argument exists: '--schedule'"),
        ("run job --cron=@daily -- true", "similar argument exists: '--schedule'"),
        ("status job --summary", "cannot be used with"),
        ("status --summary --json", "cannot be used with"),
        ("stats", "status"),
        ("ping redis://:s3cret@127.0.0.1", "(not shown)"),
        ("ping --url http://:s3cret@127.0.0.1", "url = (not shown)"),
    ],
)
def test_a_usage_error_is_explained_without_showing_secrets(cli, words, expected):
    printed = cli(*words.split()).exits(64).err
    assert expected in printed and "s3cret" not in printed


@pytest.mark.parametrize("name", ["password=", "PWD=", "password = ", "Passwd ="])
def test_a_connection_string_in_place_of_a_file_is_not_shown(cli, name):
    printed = cli("ping", "--url-file", f"host=127.0.0.1 {name}s3cret").exits(64).err
    assert "(not shown)" in printed and "s3cret" not in printed


@each_build
def test_every_subcommand_has_help_and_completion_works(cli, start):
    assert "QUORLOCK_URL" in cli("ping", QUORLOCK_URL=None).exits(64).err
    for command in ["", "run", "status", "watch", "break", "ping", "doctor", "completion"]:
        text = cli(*command.split(), "--help", QUORLOCK_URL="redis://:s3cret@127.0.0.1").exits().out
        assert "Example" in text and "s3cret" not in text
    script = "source <(quorlock completion BASH); COMP_WORDS=(quorlock run --sk); COMP_CWORD=2; _quorlock quorlock --sk run; echo $COMPREPLY"
    assert start("bash", "-c", script).exits().out == "--skip\n"
