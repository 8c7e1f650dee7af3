"""Runs every subcommand that only reads."""

TICK = ["run", "job", "--tick=2026-01-01T03:00:00Z"]
"""A call of the scheduled job `job`."""
STATUS_ARGUMENTS = ["", "--summary", "job", "job --prometheus", "--jobs"]


def inspect_everything(start, *flags):
    for arguments in STATUS_ARGUMENTS:
        start("quorlock", "status", *arguments.split(), *flags).exits()
    watch = start("quorlock", "watch", "job", *flags)
    watch.expect("job: (free|held)")
    watch.kill()
