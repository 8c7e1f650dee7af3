"""A simulated disk for the servers that this thread starts: a seccomp filter hands their `fsync` calls to this process.

The servers keep their production settings for durability, and the machine's real disk has no effect on a test. `LD_PRELOAD` would miss etcd,
which makes its system calls without libc.
"""

import contextlib
import ctypes
import fcntl
import os
import platform
import struct
import threading

# The numbers of seccomp, fsync and fdatasync.
SECCOMP, *SYNC_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}[platform.machine()]
PR_SET_NO_NEW_PRIVS, SET_MODE_FILTER, NEW_LISTENER = 38, 1, 8
LOAD_WORD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000
RECEIVE, SEND, NOTIFICATION_SIZE = 0xC0502100, 0xC0182101, 80


class Disk:
    """Create one per process, because a filter cannot be removed."""

    def __init__(self):
        self.latency, self.slow_syncs = 0, 0
        program = [
            (LOAD_WORD, 0, 0, 0),
            (JUMP_IF_EQUAL, 2, 0, SYNC_CALLS[0]),
            (JUMP_IF_EQUAL, 1, 0, SYNC_CALLS[1]),
            (RETURN, 0, 0, ALLOW),
            (RETURN, 0, 0, NOTIFY),
        ]
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
        libc = ctypes.CDLL(None, use_errno=True)
        libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
        self.listener = libc.syscall(SECCOMP, SET_MODE_FILTER, NEW_LISTENER, struct.pack("HP", len(program), ctypes.addressof(code)))
        if self.listener < 0:
            raise OSError(ctypes.get_errno(), f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            # A signal may interrupt the caller at any time.
            with contextlib.suppress(FileNotFoundError, InterruptedError):
                fcntl.ioctl(self.listener, RECEIVE, notification := bytearray(NOTIFICATION_SIZE))
                (call,) = struct.unpack_from("Q", notification)
                if self.latency:
                    self.slow_syncs += 1
                    threading.Timer(self.latency, self.complete, [call]).start()
                else:
                    self.complete(call)

    def complete(self, call):
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(self.listener, SEND, struct.pack("QqiI", call, 0, 0, 0))
