"""Tests what depends on the JavaScript runtime and is in no scenario: process exit, signals, worker threads and async context.

runtimes.sh runs this file. Each program is an ES module that imports the installed package.
"""

import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from bed import Bed, until

RUNTIMES = Path(os.environ["RUNTIMES"])
COMMANDS = {
    "node": ["node"],
    "bun": [f"{RUNTIMES}/bun/node_modules/binary/bin/bun", "--no-install"],
    # Only `process.kill` in these tests needs --allow-run.
    "deno": [f"{RUNTIMES}/deno/bin/deno", "run", "--allow-ffi", "--allow-read", "--allow-run"],
}
PRELUDE = """
import diagnostics from 'node:diagnostics_channel'
import { once } from 'node:events'
import process from 'node:process'
import { Worker, isMainThread, parentPort } from 'node:worker_threads'
import { Client, releaseOnSignal } from 'quorlock'
const url = URL_OF_SERVER
const client = new Client(url, { serverTimeout: 5000, ttl: 60000 })
const hold = async (name) => (globalThis.lease = await client.acquire(name))
const stayAlive = () => setInterval(() => {}, 1000)
"""
RELEASED = -2


class Result(NamedTuple):
    status: int
    output: str
    errors: str


Run = Callable[[str], Result]


@pytest.fixture
def bed() -> Iterator[Bed]:
    bed = Bed()
    yield bed
    bed.close()


@pytest.fixture
def write_main(bed: Bed, tmp_path: Path) -> Callable[[str], object]:
    url = bed.server()
    (tmp_path / "node_modules").mkdir()
    (tmp_path / "node_modules/quorlock").symlink_to(RUNTIMES / "js/bindings-node")
    (tmp_path / "package.json").write_text('{"dependencies": {"quorlock": "*"}}')
    return lambda code: (tmp_path / "main.mjs").write_text(PRELUDE.replace("URL_OF_SERVER", repr(url)) + code)


@pytest.fixture(params=COMMANDS)
def run(request: pytest.FixtureRequest, write_main: Callable[[str], object], tmp_path: Path) -> Run:
    def run(code: str) -> Result:
        write_main(code)
        done = subprocess.run([*COMMANDS[request.param], "main.mjs"], cwd=tmp_path, capture_output=True, text=True, timeout=60)
        return Result(done.returncode, done.stdout.strip(), done.stderr)

    return run


def ttl_ms(bed: Bed, name: str) -> int:
    return int(bed.cmd(0, "PTTL", f"lock:{{{name}}}"))


ENDS = {
    "last line": ("", 0),
    "process.exit": ("stayAlive(); process.exit(3)", 3),
    "the runtime's own exit": ("stayAlive(); (globalThis.Deno ?? process).exit(3)", 3),
    "uncaught exception": ("setTimeout(() => { throw new Error('bug') })", 1),
    "unhandled rejection": ("throw new Error('bug')", 1),
}


@pytest.mark.parametrize("end", ENDS)
def test_a_normal_exit_releases_locks(run: Run, bed: Bed, end: str) -> None:
    code, status = ENDS[end]
    result = run(f"await hold('a'); console.log(lease.held); {code}")
    assert (result.status, result.output, result.errors if status != 1 else "") == (status, "true", ""), result.errors
    assert ttl_ms(bed, "a") == RELEASED


@pytest.mark.parametrize("end", ["", "process.exit()"])
def test_exit_listeners_run_before_the_release(run: Run, bed: Bed, end: str) -> None:
    assert run(f"await hold('a'); process.on('exit', () => console.log(lease.held)); {end}") == (0, "true", "")
    assert ttl_ms(bed, "a") == RELEASED


def test_the_lost_signal_fires(run: Run) -> None:
    code = """
diagnostics.subscribe('quorlock:warn', () => {})
const timer = stayAlive()
const quick = new Client(url, { serverTimeout: 400 })
for (const renew of [false, true]) {
  const lease = await quick.acquire(`a ${renew}`, { ttl: 1500, renew })
  const aborted = once(lease.signal, 'abort')
  if (renew) await client.breakLock(lease.name)
  await aborted
  console.log(lease.held, lease.signal.reason.kind)
}
clearInterval(timer)
"""
    assert run(code) == (0, "false lost\nfalse lost", "")


def test_a_waiting_call_keeps_the_process_alive(run: Run) -> None:
    code = "await hold('a'); client.acquire('a', { wait: 300 }).catch((error) => console.log(error.kind))"
    assert run(code) == (0, "busy", "")


def test_only_a_nested_call_shares_the_lock(run: Run) -> None:
    code = """
const options = { wait: 5000 }
await client.withLock('a', options, async (outer) => {
  await new Promise((resolve) => setTimeout(resolve, 1))
  console.log(await client.withLock('a', { within: outer }, (inner) => inner.fence === outer.fence))
})
let inside = 0
const turn = () => client.withLock('a', options, async () => {
  console.log(String(++inside))
  await client.ping()
  inside--
})
await Promise.all([turn(), turn(), turn()])
"""
    assert run(code) == (0, "true\n1\n1\n1", "")


@pytest.mark.parametrize("opt_in", [False, True])
def test_sigterm_releases_only_after_the_opt_in(run: Run, bed: Bed, opt_in: bool) -> None:
    code = f"{'releaseOnSignal();' if opt_in else ''} await hold('a'); stayAlive(); process.kill(process.pid, 'SIGTERM')"
    assert run(code) == (-signal.SIGTERM, "", "")
    assert ttl_ms(bed, "a") <= 600 if opt_in else ttl_ms(bed, "a") > 10_000


def test_the_opt_in_leaves_a_signal_listener_alone(run: Run, bed: Bed) -> None:
    code = """
process.on('SIGTERM', () => setTimeout(() => { console.log(lease.held); process.exit(7) }, 700))
releaseOnSignal(); await hold('a'); stayAlive(); process.kill(process.pid, 'SIGTERM')
"""
    assert run(code) == (7, "true", "")
    assert ttl_ms(bed, "a") == RELEASED


@pytest.mark.parametrize("terminated", [False, True])
def test_the_end_of_a_worker_releases_only_its_locks(run: Run, terminated: bool) -> None:
    code = f"""
const terminated = {str(terminated).lower()}
if (isMainThread) {{
  await hold('main')
  const worker = new Worker(new URL(import.meta.url))
  await once(worker, 'message')
  if (terminated) await worker.terminate()
  await client.acquire('worker', {{ wait: 10000 }}).then((lease) => lease.release())
  await lease.confirm()
  console.log('done')
}} else {{
  await hold('worker')
  parentPort.postMessage('held')
  if (terminated) stayAlive()
}}
"""
    assert run(code) == (0, "done", "")


def test_a_worker_that_the_exit_cuts_short_keeps_its_lock(run: Run, bed: Bed) -> None:
    code = """
await hold(isMainThread ? 'main' : 'worker')
if (isMainThread) new Worker(new URL(import.meta.url)).once('message', () => process.exit())
else parentPort.postMessage(String(stayAlive()))
"""
    assert run(code) == (0, "", "")
    assert ttl_ms(bed, "main") == RELEASED and ttl_ms(bed, "worker") > 10_000


def is_watching(pid: int, file: Path) -> bool:
    for descriptor in Path(f"/proc/{pid}/fdinfo").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if f" ino:{file.stat().st_ino:x} " in descriptor.read_text():
                return True
    return False


def test_a_restart_by_denos_watcher_releases_locks(write_main: Callable[[str], object], tmp_path: Path) -> None:
    code = "await client.acquire('a', { wait: 20000 }).then((lease) => (globalThis.lease = lease).held, String).then(console.log); stayAlive()"
    write_main(code)
    with subprocess.Popen([*COMMANDS["deno"], "--watch", "main.mjs"], cwd=tmp_path, stdout=subprocess.PIPE, text=True) as deno:
        assert deno.stdout is not None
        try:
            for edit in range(3):
                assert deno.stdout.readline() == "true\n"
                # Deno may run the program before it watches the file.
                until(lambda: is_watching(deno.pid, tmp_path / "main.mjs"), 60)
                write_main(f"{code} // {edit}")
        finally:
            deno.kill()


def test_deno_names_the_missing_permission(write_main: Callable[[str], object], tmp_path: Path) -> None:
    write_main("")
    command = [word for word in COMMANDS["deno"] if word != "--allow-ffi"]
    assert "--allow-ffi" in subprocess.run([*command, "main.mjs"], cwd=tmp_path, capture_output=True, text=True, timeout=60).stderr
