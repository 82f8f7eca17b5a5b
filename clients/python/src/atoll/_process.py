"""State that belongs to one process. A child of a fork starts without it.

The process id is compared on each use, because servers that fork in C, such as uWSGI, do not run Python's fork hooks.
"""

import os
import socket
import threading
import weakref
from collections.abc import Callable


class Process:
    def __init__(self) -> None:
        self.sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        # A TLS handshake takes locks in OpenSSL that nobody would release in a child. So a fork waits for the current step of a handshake.
        self.handshake_lock = threading.RLock()


_processes: dict[int, Process] = {}


def current_process() -> Process:
    pid = os.getpid()
    if pid not in _processes:
        _processes.setdefault(pid, Process())
        _forget_parents(pid)
    return _processes[pid]


def _forget_parents(own_pid: int | None = None) -> None:
    for pid in list(_processes):
        if pid != own_pid and (parent := _processes.pop(pid, None)):
            # This closes only the child's descriptors and sends nothing. Left open, they would keep the parent's connections from ending.
            for inherited in list(parent.sockets):
                inherited.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=lambda: current_process().handshake_lock.acquire(),
        after_in_parent=lambda: current_process().handshake_lock.release(),
        after_in_child=_forget_parents,
    )


class PerProcess[T]:
    """A value that each process makes for itself on first use."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: weakref.WeakKeyDictionary[Process, T] = weakref.WeakKeyDictionary()

    def get(self) -> T:
        process = current_process()
        value = self._values.get(process)
        return self._values.setdefault(process, self._make()) if value is None else value
