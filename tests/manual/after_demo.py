"""Runs what the README offers after `make demo`, with the demo's packages and without a server. Also checks the README's length."""

import subprocess
import tempfile

from pages import README, ROOT, blocks

DEMO = ROOT / "target/demo"


def run(*words, cwd):
    words = [str(word).replace("redis://localhost", "memory://demo") for word in words]
    return subprocess.run(words, cwd=cwd, stdout=subprocess.PIPE, text=True, check=True, timeout=300).stdout


(lines,) = (block for block in blocks("sh", README) if "target/demo" in block)
assert run("bash", "-ec", lines, cwd=ROOT).count("part 5 of 5\ndone\n") == 2
print("ok the README's lines for the examples")

with tempfile.TemporaryDirectory() as folder:
    first, *_ = [run(DEMO / "python/bin/python", "-c", block, cwd=folder) for block in blocks("python", README)]
assert first.startswith("lock acquired")
assert run("node", "--input-type=module", "-e", *blocks("js", README), cwd=DEMO / "node").startswith("lock acquired")
print("ok the README's Python and Node.js examples on memory://")

assert len(README.split()) < 1100, len(README.split())
print("ok the README has under 1,100 words")
