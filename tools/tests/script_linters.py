"""Checks that tools/lint_scripts.py accepts what a script gets from Redis, its includes and the constants, and reports mistakes."""

import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# The file, its text, and the expected report, or None.
CASES = [
    ("a.lua", "local lock_key, queue_key = unpack(KEYS)\n-- include lib/fence.lua\n-- include lib/queue.lua\nreturn now_us() + MAX_FENCE\n", None),
    ("a.lua", "return now_us()\n", "undefined variable 'now_us'"),
    ("a.lua", "return MAX_FENCES\n", "undefined variable 'MAX_FENCES'"),
    ("a.lua", "-- include lib/fence.lua\nlocal forgotten = ARGV\n", "unused variable 'forgotten'"),
    ("a.lua", "leaked = redis.call('TIME')\n", "global variable 'leaked'"),
    ("a.sh", '#!/bin/sh\nls "$1"\n', None),
    ("a.sh", "#!/bin/sh\nls $1\n", "SC2086"),
    ("run", "#!/usr/bin/env bash\nls $1\n", "SC2086"),
]

with tempfile.TemporaryDirectory() as folder:
    for name, text, expected in CASES:
        (path := Path(folder, name)).write_text(text)
        result = subprocess.run([sys.executable, ROOT / "tools/lint_scripts.py", path], capture_output=True, text=True, check=False)
        assert result.returncode == (expected is not None) and (expected or "ok luacheck") in result.stdout, (text, result)
print(f"ok script linters: {len(CASES)} cases")
