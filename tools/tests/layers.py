"""Checks that tools/layers.py reports each kind of violation when it is added to a copy of the core."""
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# The file, the line added to it, and the expected report.
CASES = [
    ("quorum/votes.rs", "use crate::lease::handle::Lease;", "quorum/votes.rs: upward import of lease/handle/lease.rs"),
    ("net/tcp.rs", "fn f(_: crate::Client) {}", "net/tcp.rs: upward import of client/mod.rs"),
    ("primitives/semaphore.rs", "use crate::{error::Error, atomic::Atomic};", "primitives/semaphore.rs: upward import of atomic/"),
    ("quorum/votes.rs", "use super::ballot::Ballot;", "import cycle: quorum/"),
    ("lease/holding/watchdog.rs", "use redis::Value;", "lease/holding/watchdog.rs: uses the redis crate"),
    ("backend/etcd/mod.rs", "fn f(_: redis::Value) {}", "backend/etcd/mod.rs: uses the redis crate"),
    ("backend/connect.rs", "fn f(_: ::redis::Value) {}", "backend/connect.rs: uses the redis crate"),
    ("lease/holding/watchdog.rs", "use crate::backend::redis::script::Call;", "lease/holding/watchdog.rs: imports backend/redis/script.rs"),
    ("backend/mysql/mod.rs", 'const SCRIPT: &str = "acquire.lua";', "backend/mysql/mod.rs: names a Lua script"),
]

with tempfile.TemporaryDirectory() as folder:
    source = Path(shutil.copytree(ROOT / "core/src", Path(folder, "src")))
    for name, line, expected in CASES:
        original = (source / name).read_text()
        (source / name).write_text(f"{line}\n{original}")
        result = subprocess.run([sys.executable, ROOT / "tools/layers.py", source], capture_output=True, text=True, check=False)
        assert result.returncode == 1, f"{line} in {name} passes"
        assert expected in result.stderr, f"{line} in {name}: {result.stderr}"
        (source / name).write_text(original)
print(f"ok layers: the lint reports each of {len(CASES)} violations")
