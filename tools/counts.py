"""Adds up what the parts of `make test` have counted: the last lines of a run. Fails if a part has counted nothing."""
import pathlib
import re
import sys

# How each runner says it: cargo, pytest, node --test, Maven, bun test, deno test, `ok NAME` lines of shell and C programs, demo, kill run, limiter and sharing.
PATTERNS = [
    (r"^test result: \w+\. (\d+) passed; (\d+) failed", None),
    (r"^(?:(\d+) failed, )?(\d+) passed.* in [\d.]+", "swap"),
    (r"^(?:#|ℹ) pass (\d+)", None),
    (r"^(?:#|ℹ) fail (\d+)", "fail"),
    (r"^\[\w+\] Tests run: (\d+), Failures: (\d+), Errors: (\d+), Skipped: \d+$", "surefire"),
    (r"^ (\d+) pass$", None),
    (r"^ (\d+) fail$", "fail"),
    (r"^(?:ok|FAILED) \| (\d+) passed \| (\d+) failed", None),
    (r"^ok (?!\d)", "one"),
    (r"^demo: (?:OK|UNFENCED):", "one"),
    (r"^(?:demo|killrun|limiter|sharing|sim): (FAILED)", "fails"),
]


def count(text):
    passed = failed = 0
    for line in text.splitlines():
        for pattern, how in PATTERNS:
            m = re.match(pattern, line)
            if not m:
                continue
            if how == "one":
                passed += 1
            elif how == "fails":
                failed += 1
            elif how == "fail":
                failed += int(m[1])
            elif how == "surefire":
                bad = int(m[2]) + int(m[3])
                passed, failed = passed + int(m[1]) - bad, failed + bad
            elif how == "swap":
                failed, passed = failed + int(m[1] or 0), passed + int(m[2])
            else:
                passed += int(m[1])
                failed += int(m[2]) if m.re.groups > 1 else 0
            break
    return passed, failed


def main():
    total = bad = 0
    for log in sorted(pathlib.Path(sys.argv[1]).glob("*.log"), key=lambda p: p.stat().st_mtime):
        passed, failed = count(log.read_text(errors="replace"))
        print(f"{log.stem:<12} {passed:>5} passed {failed:>3} failed")
        total, bad = total + passed, bad + failed
        interrupted = not log.with_suffix(".end").exists()
        if interrupted:
            print(f"{log.stem} was interrupted")
        elif passed == 0:
            print(f"{log.stem} has counted no test")
        # A part can fail without a failed test, for example in a build.
        if not failed and (interrupted or passed == 0 or not log.with_suffix(".end").read_text().endswith("ended with 0\n")):
            bad += 1
    print(f"{total} passed, {bad} failed")
    sys.exit(bad > 0)


main()
