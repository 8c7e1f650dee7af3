"""`status`, `watch`, `doctor` and `ping` leave the data on Redis as it is, also with a wrong URL."""

import pytest
from bed import connect
from doctor import Report
from inspection import TICK, inspect_everything
from programs import eventually

MEMBERS, RECORD = "lock:client:servers:3", "lock:{job}:result:result"


def data(*urls):
    """All keys of each server, except the fence of the test lock."""
    return [{key: server.dump(key) for key in server.scan_iter() if not key.endswith("{ping-0}:fence")} for server in map(connect, urls)]


def quorum(*urls):
    return f"--url={','.join(urls)}"


def deploy(start, *urls):
    """Stores the member list and a job's record on all servers."""
    start("quorlock", "ping", quorum(*urls)).exits()
    start("quorlock", *TICK, quorum(*urls), "--", "true").exits()
    start("quorlock", "status", "job", quorum(*urls)).exits()
    assert all(len(connect(url).get(MEMBERS).split()) == 5 and connect(url).exists(RECORD) for url in urls)


def await_age(url):
    """Uptime has whole seconds, so only after this has a server clearly started before the next write."""
    eventually(lambda: connect(url).info()["uptime_in_seconds"] >= 3)


def test_status_and_watch_write_nothing(start, url):
    inspect_everything(start)
    assert connect(url).info()["rdb_changes_since_last_save"] == 0


@pytest.mark.slow
@pytest.mark.parametrize("third", ["right", "retired", "with an older record", "with a newer record", "of a younger quorum"])
def test_no_command_changes_a_quorum(start, bed, url, third):
    a, b, c, other = [url, *bed.servers(3)]
    await_age(other)
    if third == "retired":
        deploy(start, a, b, other)
        start("quorlock", "ping", "--unguarded", quorum(a, b, c)).exits(69)
        start("quorlock", "forget", "job", quorum(a, b, c)).exits()
    elif third == "with an older record":
        start("quorlock", *TICK, quorum(other), "--", "true").exits()
    deploy(start, a, b, c)
    if third == "with a newer record":
        start("quorlock", *TICK, quorum(other), "--", "true").exits()
    elif third == "of a younger quorum":
        other, *rest = bed.servers(3)
        start("quorlock", "ping", quorum(other, *rest)).exits()
    before, urls = data(a, b, c, other), quorum(a, b, c if third == "right" else other)
    inspect_everything(start, urls)
    Report(start, urls)
    assert ("these URLs differ" in start("quorlock", "ping", urls).exits().err) == (third != "right")
    assert data(a, b, c, other) == before


@pytest.mark.slow
@pytest.mark.parametrize("guard", [[], ["--restart-guard=false"]], ids=["with a member list", "without"])
def test_a_tick_runs_once_although_spares_replace_every_member(start, bed, url, guard):
    members, spares = [url, *bed.servers(2)], bed.servers(3)
    await_age(spares[2])
    assert start("quorlock", *TICK, quorum(*members), *guard, "--", "echo", "ran").exits().out == "ran\n"
    for index, spare in enumerate(spares):
        members[index] = spare
        assert "not copied" not in start("quorlock", "status", "job", quorum(*members), *guard).exits().err
        assert list(data(spare)[0]) == [RECORD]
    assert not start("quorlock", *TICK, quorum(*members), *guard, "--", "echo", "ran").exits().out


@pytest.mark.slow
def test_with_mixed_database_numbers_a_record_is_restored_but_not_replaced(start, bed, url):
    a, b, c = [url, *bed.servers(2)]
    await_age(c)
    deploy(start, a, b, f"{c}/3")
    for loss in (["DEL", RECORD], ["FLUSHDB"]):
        connect(f"{c}/3").execute_command(*loss)
        assert not start("quorlock", "status", "job", quorum(a, b, f"{c}/3")).exits().err
        assert connect(f"{c}/3").get(RECORD) == connect(a).get(RECORD)
    deploy(start, f"{a}/5", f"{b}/5", f"{c}/5")
    before = data(a, b, f"{c}/5")
    start("quorlock", "status", "job", quorum(a, b, f"{c}/5")).exits().expect("record was not copied")
    assert data(a, b, f"{c}/5") == before


@pytest.mark.slow
def test_an_extra_url_joins_the_member_list_only_with_unguarded(start, bed, url):
    a, b, c, other = urls = [url, *bed.servers(3)]
    await_age(other)
    start("quorlock", *TICK, quorum(other), "--", "true").exits()
    deploy(start, a, b, c)
    before = data(*urls)
    start("quorlock", "ping", quorum(*urls)).exits().expect("these URLs differ")
    start("quorlock", "status", "job", quorum(*urls)).exits().expect("record was not copied")
    assert data(*urls) == before
    start("quorlock", "ping", "--unguarded", quorum(*urls)).exits(69)
    assert not start("quorlock", "ping", quorum(*urls)).exits().err
    assert not start("quorlock", "status", "job", quorum(*urls)).exits().err
    assert connect(other).get(RECORD) == connect(a).get(RECORD)


@pytest.mark.slow
def test_a_rolling_restart_keeps_the_record_and_the_member_list(start, bed, url):
    urls = [url, *bed.servers(2)]
    await_age(urls[2])
    deploy(start, *urls)
    record = connect(url).get(RECORD)
    bed.cmd(1, "DEL", RECORD)
    start("quorlock", "status", "job", quorum(*urls)).exits()
    assert bed.cmd(1, "GET", RECORD) == record
    for index, restarted in enumerate(urls):
        bed.ask("restart", index)
        assert not start("quorlock", "status", "job", quorum(*urls)).exits().err
        assert connect(restarted).mget(RECORD, MEMBERS) == [record, None]
        assert not start("quorlock", "ping", quorum(*urls)).exits().err
        assert all(f" {connect(restarted).info()['run_id']}@" in connect(each).get(MEMBERS) for each in urls)


@pytest.mark.slow
def test_ping_stores_the_member_list_while_a_server_hangs(start, bed, url):
    urls = [url, *bed.servers(2)]
    bed.ask("freeze", 2)
    start("quorlock", "ping", quorum(*urls)).exits(None)
    assert len(connect(url).get(MEMBERS).split()) == 4
