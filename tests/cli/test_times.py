"""What each spelling of a time means in a flag or a variable."""

import re

MILLISECOND, SECOND, MINUTE, HOUR, DAY = 1, 1000, 60_000, 3_600_000, 86_400_000
MONTH = 2_630_016 * SECOND  # 30.44 days

TIMES = {
    0: ["0", "0s", "0.0", "0h 0m"],
    1.5 * MILLISECOND: ["1.5ms", "1500us", "1500µs", "1500usec", "1500000ns", "1500000nsec", "1500000nanos"],
    500 * MILLISECOND: ["500ms", "500MS", "500 ms", "500msec", "500millis", "0.5", ".5", "0.5s"],
    1500 * MILLISECOND: ["1500ms", "1 500 ms", "1\u202f500\u00a0ms"],
    30 * SECOND: ["30", "30.", "+30", "3e1", "030s", "30S", "30sec", "30secs", "30second", "30 seconds", " 30s ", "0.5m"],
    90 * SECOND: ["90s", "1m30s", "1m 30s", "1 m 30 s", "1.5m", "1m30000ms"],
    5 * MINUTE: ["5m", "5M", "5min", "5mins", "5minute", "5 Minutes", "5\tmin"],
    90 * MINUTE: ["1h30m", "1H30M", "1h  30m", "1hr 30min", "1 hour 30 minutes", "1.5h", "1.50hrs", "1.5 hours", "1h30.0m"],
    2 * HOUR: ["1h 1h", "1.5h 30m", "30m 1h30m", "0.5h1.5h"],
    HOUR + 1500 * MILLISECOND: ["1h1.5s", "1h 0m 1s 500ms"],
    12 * HOUR: ["0.5d", "0.50 days"],
    26 * HOUR: ["26h", "1d2h", "1day 2h", "2h 1d", "0.5d 14h", "1560m"],
    36 * HOUR: ["1.5d", "1.5 days", "1d12h", "1d 12.0h"],
    95_040 * SECOND: ["1.1d"],
    7 * DAY: ["7d", "7D", "7 days", "168h", "1w", "1wk", "1 week"],
    10.5 * DAY: ["1.5w", "1w3d12h", "1.5wks", "1.5 weeks"],
    MONTH: ["1month", "1 Month"],
    1.5 * MONTH: ["1.5 months"],
    11 * MONTH + 8 * DAY + SECOND: ["11months 1w 1d 1s"],
    182.625 * DAY: ["0.5y"],
    365 * DAY: ["1y", "1Y", "1yr", "1yrs", "1 year", "1years", "1.0y", "365d", "52w 1d", "8760h", "31536000", "31536000000ms"],
}
OVER_A_YEAR = ["366d", "365d 1ms", "53w", "12months", "1y 1s", "1.5y", "2y", "31536001", "19999y", "18446744073709551615s"]
NO_TIMES = [
    *["s", "1x", "1h 30", "1h h", "five", "nan", "inf", "1.s", ".5s", ".5d", "1.5.5d", "1e3s", "1_000ms", "1 m s", "99999999999999999999s"],
    *["-1", "-1s", "-1.5d", "+1s", "1h-1m", "1s ago", "1.5d ago"],
    *["1,5s", "1,000ms", "1h, 30m", "1:30", "1:30:00", "PT30S"],
]
GUARD = ["--restart-guard=true", "--max-ttl=1d"]


def complaint(cli, time):
    """With GUARD, --keep-fence must be exactly one day. The error for any other time quotes it in milliseconds."""
    return cli("run", "job", "--url=memory://times", *GUARD, f"--keep-fence={time}", "--", "true").exits(64).err


def test_each_spelling_has_its_length(cli):
    expected = {time: length for length, times in TIMES.items() for time in times}
    complaints = {time: complaint(cli, time) for time in expected}
    quoted = {time: re.search(r"keep_fence = (\S+) ms", text) for time, text in complaints.items()}
    assert {time: float(match[1]) if match else complaints[time] for time, match in quoted.items()} == expected


def test_other_spellings_are_refused(cli):
    assert [time for time in OVER_A_YEAR if not re.search("over a year|expected a time", complaint(cli, time))] == []
    assert [time for time in NO_TIMES if "expected a time" not in complaint(cli, time)] == []


def test_status_prints_days_and_whole_seconds(cli, client):
    with client.lock("job", ttl=(2 * DAY + 90 * MINUTE) / SECOND):
        text = cli("status", "job").exits().out
    assert re.search(r"since +[\d-]{10}T[\d:]{8}Z, for .+\n +ends +in 2d 1h \d+m", text), text
