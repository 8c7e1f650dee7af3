"""The `quorlock` command, started as users start it."""
