"""Runs a function in new network, mount and PID namespaces. However it ends, the kernel removes its processes, mounts and interfaces."""

import ctypes
import os
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from collections.abc import Callable

CLONE_NEWNS, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1
SETUP = "mount --make-rprivate /; mount -t proc proc /proc; mkdir -p /run/netns; mount -t tmpfs tmpfs /run/netns; ip link set lo up"


def run_isolated(function: Callable[[], object]) -> str | None:
    """Returns None if the function succeeds, and otherwise its traceback. It runs in a forked process, which reaches only its own loopback."""
    libc = ctypes.CDLL(None, use_errno=True)

    def fork(main: Callable[[], int]) -> int:
        sys.stdout.flush()
        if pid := os.fork():
            return pid
        try:
            libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
            os._exit(main())
        finally:
            # Reached only by an exception. The child must never return into pytest.
            os.write(report.fileno(), traceback.format_exc().encode(errors="replace"))
            os._exit(1)

    def supervise(pid: int) -> int:
        """Also reaps orphans, as PID 1 must."""
        while (ended := os.wait())[0] != pid:
            pass
        return os.waitstatus_to_exitcode(ended[1])

    def unshare() -> int:
        if libc.unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create namespaces")
        # The next child is PID 1.
        return supervise(fork(lambda: supervise(fork(work))))

    def work() -> int:
        # pytest's hook would keep these exceptions for a report that this process never writes.
        threading.excepthook = threading.__excepthook__
        tempfile.tempdir = scratch
        subprocess.run(["sh", "-ec", SETUP], check=True)
        try:
            function()
        finally:
            sys.stdout.flush()
        return 0

    # A killed function cannot remove its temporary files.
    with tempfile.TemporaryFile(buffering=0) as report, tempfile.TemporaryDirectory(prefix="", ignore_cleanup_errors=True) as scratch:
        os.chmod(scratch, 0o1777)
        child = fork(unshare)
        try:
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        except BaseException:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
            raise
        report.seek(0)
        return (report.read().decode() or f"the process exited with status {code}") if code else None
