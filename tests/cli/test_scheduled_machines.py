"""Five machines fire one scheduled job for 200 ticks, while runs fail, are killed or outlast the period."""

import json
import os
import random
import signal
import time
from collections import Counter
from datetime import UTC, datetime

from shared_fixtures import on_backends


@on_backends("redis", "postgresql")
def test_five_machines_with_different_clocks_run_each_tick_at_most_once(run, cli, tmp_path):
    """Time is compressed: a tick is a minute, which takes `period`. The machines' clocks differ by up to 20 s of that minute."""
    period, first_tick, rng = 0.75, 1_750_000_020, random.Random(1)
    fires = sorted((tick + skew / 60, tick) for tick in range(200) for skew in (0, 3, 8, 14, 20))
    # The kernel's lock on `running` reveals an overlap, and is freed if the job is killed.
    script = 'exec 9> running; flock -n 9 || echo overlap >> log; echo "start $QUORLOCK_TICK" >> log; eval "$WORK"'
    kinds = ["true"] * 15 + ["exit 3"] * 3 + [f"sleep {period * 1.5}", "kill -9 $(ps -o ppid= -p $PPID); sleep 60"]
    calls, began = [], time.monotonic()
    for at, tick in fires:
        time.sleep(max(0, began + at * period - time.monotonic()))
        words = ["--every=1m", f"--tick={first_tick + 60 * tick + rng.randint(-3, 10)}", "--ttl=2s"]
        call = run(script, *words, terminal=True, WORK=rng.choice(kinds))
        calls.append((datetime.fromtimestamp(first_tick + 60 * tick, UTC).strftime("%FT%TZ"), call))
        # Otherwise the terminals of 1,000 calls would exceed the limit of descriptors.
        for _, ended in calls:
            if ended.stdin and ended.process.poll() is not None and not ended.readers[0].is_alive():
                os.close(ended.stdin)
                ended.stdin = None

    outcomes = {}
    for tick, call in calls:
        code = call.exits(None).process.returncode
        skipped = f"skipped tick {tick}: " in call.out
        assert skipped or code in (0, 3, 76, -signal.SIGKILL), call
        outcomes.setdefault(tick, Counter())["skipped" if skipped else code] += 1
    log = (tmp_path / "log").read_text()
    assert "overlap" not in log
    assert all(counts[0] <= 1 for counts in outcomes.values()), "no tick succeeds twice"
    never_ran = [tick for tick in outcomes if f"start {tick}" not in log]
    assert all(outcomes[tick]["skipped"] + outcomes[tick][76] == 5 for tick in never_ran), "each machine says why it did not run the tick"
    total = sum(outcomes.values(), Counter())
    print(f"{total[0]} ticks succeeded, {len(never_ran)} never ran; {total[3]} runs failed, {total[-signal.SIGKILL]} were killed")
    assert min(total[0], total[3], total[-signal.SIGKILL], len(never_ran)) > 0
    status = json.loads(cli("status", "job", "--json").exits().out)
    assert status["last_success"]["tick"] == max(tick for tick, counts in outcomes.items() if counts[0])
