"""What MONITOR saw: the commands that clients sent, and what they were for."""
import collections
import re

LINE = re.compile(r'\+?([\d.]+) \[\d+ ([^\]]+)\] (".*)')
WORD = re.compile(r'"((?:[^"\\]|\\.)*)"')
# What a client says once a connection or a channel, not once a hand-over.
SET_UP = {"hello", "auth", "select", "client", "ping", "role", "script", "subscribe", "unsubscribe", "psubscribe", "punsubscribe"}
HARNESS = {"info", "config"}
LOOK_AFTER = 0.9


def parse(lines):
    """(wall clock in seconds, whether it ran inside a script, words) of each command that is not the harness' own."""
    for line in lines:
        found = LINE.match(line)
        if found:
            words = WORD.findall(found[3])
            if words[0].lower() not in HARNESS:
                yield float(found[1]), found[2] == "lua", words


def count(commands):
    """`sent` and `inner` (inside scripts) by command; how many of those sent were `setup`, and quorlock's `tries` and `looks`."""
    sent, inner, setup, waiting = collections.Counter(), collections.Counter(), 0, Waiting()
    for t, lua, words in commands:
        name = words[0].lower()
        (inner if lua else sent)[name] += 1
        if not lua:
            setup += name in SET_UP or any(word.startswith("lock:client:") for word in words[:5])
            waiting.hear(t, words)
    return {"sent": dict(sent), "inner": dict(inner), "setup": setup, "tries": waiting.tries, "looks": waiting.looks}


def calls_of_waiters(commands):
    """For each of quorlock's waiters in the middle of a queue, return how many commands ran inside each of its script calls.

    Such a waiter joins behind another one, and its last call hands off with at least two still queued. The others cost less.
    """
    calls, queue, joined_behind, handed_off = collections.defaultdict(list), set(), set(), set()
    token = None
    for _, lua, (name, *args) in commands:
        if not lua:
            # A script's first argument after its keys is the owner token.
            token = next(iter(args[2 + int(args[1]):]), None) if name.lower() in ("eval", "evalsha") else None
            calls[token].append(0)
            handed_off.discard(token)
        elif token:
            calls[token][-1] += 1
            if name == "ZADD":
                if queue:
                    joined_behind.add(args[-1])
                queue.add(args[-1])
            elif name == "ZREM":
                if args[-1] != token and len(queue) >= 2:
                    handed_off.add(token)
                queue.discard(args[-1])
    # A call by hash runs nothing if the server lacks the script.
    return [[count for count in calls[token] if count] for token in joined_behind & handed_off]


class Waiting:
    """quorlock's waiters also look for themselves, in case a message was lost: a try of an owner token that stands in the
    queue already. A try that follows a claim is not that (the claim had failed), nor one that follows within LOOK_AFTER
    seconds (the one before had no answer)."""

    def __init__(self):
        self.tries, self.looks, self.queued = 0, 0, {}

    def hear(self, t, words):
        if words[0].lower() != "evalsha":
            return
        keys, args = words[3:3 + int(words[2])], words[3 + int(words[2]):]
        # acquire.lua is recognised by its arguments, because its hash differs between the versions that --before compares.
        # Its second is a TTL and its third a number. The other scripts with these keys have a fence, a ticket or a prefix there.
        if len(keys) in (4, 5) and keys[3].endswith(":queue") and re.fullmatch(r"\d{1,12} \d+", " ".join(args[1:3])):
            self.tries += 1
            token = args[0]
            if args[4:5] == ["1"]:
                self.looks += t - self.queued.get(token, t) >= LOOK_AFTER
                self.queued[token] = t
        elif args:
            self.queued.pop(args[0], None)
