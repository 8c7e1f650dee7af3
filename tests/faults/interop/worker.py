"""What a program of another language meets: worker.py URL. run.py says what it is asked."""

import sys

import quorlock


def say(answer: object) -> None:
    print(answer, flush=True)


def job(lease: quorlock.Lease) -> str:
    say("held")
    return sys.stdin.readline().rstrip("\n").removeprefix("finish ")


client = quorlock.Client(sys.argv[1], server_timeout=5)
take = {
    "lock": client.acquire,
    "all": lambda names: client.lock_all(names.split(",")).acquire(),
    "permit": lambda name: client.semaphore(name, 2).acquire(),
    "read": lambda name: client.rw_lock(name).read().acquire(),
    "write": lambda name: client.rw_lock(name).write().acquire(),
    "lead": lambda name: client.election(name).campaign(),
    "adopt": client.adopt,
}
for line in sys.stdin:
    verb, _, given = line.rstrip("\n").partition(" ")
    if verb in take:
        lease = take[verb](given)
        say("held")
    elif verb == "begin":
        ran: list[bool] = []
        result = client.run_once(given, keep=60).run(lambda lease: ran.append(True) or job(lease))
        say("ok" if ran else f"done {result.decode() if isinstance(result, bytes) else result}")
    elif verb == "leader":
        leader = client.election(given).leader()
        say(leader.fence if leader else 0)
    elif verb == "fence":
        say(lease.fence)
    elif verb == "export":
        say(lease.export())
    else:
        say(str(lease.release()).lower())
