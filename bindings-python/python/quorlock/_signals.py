"""The opt-in that releases leases when a signal ends the process."""

from . import _quorlock


def release_on_signal() -> None:
    """Release this process's leases when SIGTERM or SIGHUP ends it. By default they are left to their TTL.

    Child processes and database statements outlive the process, and then run beside the next holder. Use this in development, or for
    work that is protected by fencing tokens. For graceful shutdown, handle the signal and call `Client.close(drain=...)`.

    It covers SIGINT too if that has the default action instead of raising `KeyboardInterrupt`. A signal that the program handles or
    ignores is left alone, and a later `signal.signal` takes precedence. The locks become free 0.6 s after the signal. The environment
    variable `QUORLOCK_RELEASE_ON_SIGNAL=1` does the same. It has no effect on Windows.

    The program keeps running for at most 0.3 s after the signal. During that time, `sleep` and `poll` may return early, and calls that would acquire
    a lock, complete a job or write a value never return. A second signal ends the process immediately. Forked children inherit the setting. The
    environment variable also accepts `true`, `yes` and `on`.

    Raises:
        UnavailableError: The system has no thread, descriptor or timer to spare.
        InvalidArgumentError: One of quorlock's environment variables has a bad value.
    """
    _quorlock.release_on_signal()
