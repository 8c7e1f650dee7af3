"""The crontab, the Kubernetes CronJob and the alert rule of the manual work as printed."""

import json
import re
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from .pages import page_of, write_page

pytestmark = pytest.mark.slow

BACKUP = '#!/bin/sh\necho "$QUORLOCK_TICK" >> log\n[ "$(wc -l < log)" -gt 1 ]\n'
"""Fails the first time."""


@pytest.fixture
def backup(tmp_path):
    (tmp_path / "backup.sh").write_text(BACKUP)
    (tmp_path / "backup.sh").chmod(0o755)
    # A daily schedule that has just fired in this zone.
    return lambda zone: f"{datetime.now(ZoneInfo(zone)):%M %H} * * *"


def assert_one_failure_and_one_success(calls, tmp_path):
    assert sorted(call.exits(None).process.returncode for call in calls) == [0, 0, 1], calls
    first, second = (tmp_path / "log").read_text().split()
    assert first == second and not any(map(repr, calls)), "cron would mail the output"


def test_the_crontab_runs_the_backup_once_and_reports_a_missing_one(start, url, backup, tmp_path):
    (tmp_path / "url").write_text(url + "\n")
    write_page(page_of("crontab"), tmp_path, 0, [("/etc/quorlock/", ""), ("0 3 * * *", backup("UTC"))])
    variable, *lines = (tmp_path / "crontab").read_text().splitlines()
    job, check = (["env", variable, "sh", "-c", line.split(" ", 5)[5]] for line in lines)
    assert "no recorded success" in start(*check, QUORLOCK_URL=None).exits(1).err
    assert_one_failure_and_one_success([start(*job, QUORLOCK_URL=None) for _ in range(3)], tmp_path)
    assert repr(start(*check, QUORLOCK_URL=None).exits()) == ""


def test_the_pods_of_a_cronjob_run_the_backup_once(start, backup, tmp_path):
    write_page(page_of("cronjob.yaml"), tmp_path, 0, [("0 3 * * *", backup("Europe/Berlin"))])
    command = json.loads(re.search(r"command: (.*)", (tmp_path / "cronjob.yaml").read_text())[1])
    assert_one_failure_and_one_success([start(*command) for _ in range(3)], tmp_path)


def test_the_alert_fires_if_a_tick_is_overdue_or_the_job_is_missing(start, tmp_path):
    write_page(page_of("alerts.yml"), tmp_path, 0, [])
    start("quorlock", "run", "backup", "--every=1h", "--", "true").exits()
    metrics = start("quorlock", "status", "backup", "--prometheus").exits().out
    (tmp_path / "metrics").write_text(metrics)
    start("sh", "-c", "promtool check metrics < metrics").exits()

    # The clock of a rule's test starts at 0, so the tick is due at 0 too.
    series = re.search(r"^(quorlock_job_due_tick_timestamp_seconds\S+) [1-9]", metrics, re.MULTILINE)[1]
    due = [{"series": series, "values": "0x1700"}]
    cases = [(due, "14m", []), (due, "17m", [{"exp_labels": {}}]), ([], "1h", [{"exp_labels": {"name": "backup"}}])]
    tests = [
        {"interval": "1m", "input_series": stored, "alert_rule_test": [{"eval_time": at, "alertname": "BackupIsOverdue", "exp_alerts": alerts}]}
        for stored, at, alerts in cases
    ]
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": ["alerts.yml"], "tests": tests}))
    start("promtool", "test", "rules", "test.yml").exits()
