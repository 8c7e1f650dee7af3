"""quorlock works while `site` runs, although the interpreter does not count as initialized yet."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

EARLY = """
import asyncio, logging, logging.handlers, os, queue, signal, threading
import quorlock

records = queue.Queue()
logging.getLogger("quorlock").addHandler(logging.handlers.QueueHandler(records))
client = quorlock.Client(os.environ["URL"])
lease = client.acquire("early")

def error_of(call, *args, **options):
    try:
        call(*args, **options)
    except BaseException as error:
        return type(error).__name__

print(error_of(client.acquire, "early", wait=0), error_of(client.lock, 7), error_of(client.lock, "a", ttl="7"), error_of(client.lock_all, 7))
threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT)).start()
print(error_of(client.acquire, "early"))
broken = client.acquire("broken", ttl=3)
client.break_lock("broken")
print(records.get(timeout=60).levelname)
error_of(broken.release)
print(asyncio.run(quorlock.AsyncClient(os.environ["URL"]).inspect("early")).held)
"""


@pytest.mark.parametrize("hook", ["sitecustomize", "pth"])
def test_calls_errors_interrupts_and_log_events_work_before_the_main_module(url: str, tmp_path: Path, hook: str) -> None:
    (tmp_path / "early.py").write_text(EARLY)
    if hook == "pth":
        (tmp_path / "early.pth").write_text("import early\n")
    start = "import early" if hook == "sitecustomize" else f"import site; site.addsitedir({str(tmp_path)!r})"
    (tmp_path / "sitecustomize.py").write_text(start)
    main = "import sys; print(sys.modules['early'].lease.release())"
    environment = os.environ | {"PYTHONPATH": str(tmp_path), "URL": url}
    done = subprocess.run([sys.executable, "-c", main], env=environment, capture_output=True, text=True, timeout=120)
    expected = ["LockBusyError", *["InvalidArgumentError"] * 3, "KeyboardInterrupt", "WARNING", "True", "True"]
    assert (done.stdout.split(), done.stderr, done.returncode) == (expected, "", 0)
