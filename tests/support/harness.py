"""What the Python tests of all folders share: waiting, free ports, and a cluster of `atoll dev`."""

import collections
import contextlib
import os
import random
import socket
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Self

PORTS_PER_HOST = 100
PORTS_PER_REGION = 2000
# The ports of one host of `atoll dev`, from its first on.
PORTS = (0, 1, 2, 3, 10, 11, 20, 21, 30, 31)
# No host listens here. A test does, to reserve the ports of that host.
RESERVATION = 99
# A busy machine gets time to start and to stop a cluster.
START_S, STOP_S = 120, 60


def eventually(what: str, check: Callable, patience_s: float = 90, pause_s: float | None = 0.2, tolerated: tuple[type[Exception], ...] = (OSError,)):
    """Waits until `check` returns something true, and returns that. The failure shows what it last returned or raised.

    Without `pause_s` a costly check is made less often: it takes the processor from what it waits for."""
    deadline, last = time.monotonic() + patience_s, None
    while (begun := time.monotonic()) < deadline:
        try:
            if last := check():
                return last
        except tolerated as error:
            last = error
        time.sleep(min(max(0.25, 3 * (time.monotonic() - begun)), 1.5) if pause_s is None else pause_s)
    raise AssertionError(f"{what}: not within {patience_s:.0f} s; last: {last}")


def until(what: str, seconds: float, condition: Callable[[], object]) -> None:
    """`eventually` for a condition that returns `True`, or else what is still wrong."""

    def check() -> bool:
        if (state := condition()) is not True:
            raise RuntimeError(state)
        return True

    eventually(what, check, seconds, None, (OSError, RuntimeError, KeyError, ValueError))


# Those of the last four calls, which is as many as one test makes.
RESERVATIONS = collections.deque[list[socket.socket]](maxlen=4)


def reserve(blocks: set[int]) -> bool:
    """Reserves blocks of ports in this network namespace. False if one is reserved already."""
    with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
        held = [stack.enter_context(socket.create_server(("127.0.0.1", PORTS_PER_HOST * block + RESERVATION))) for block in blocks]
        stack.pop_all()
        if len(RESERVATIONS) == RESERVATIONS.maxlen:
            for listener in RESERVATIONS.popleft():
                listener.close()
        RESERVATIONS.append(held)
        return True
    return False


def free_ports(address: str, offsets: Iterable[int]) -> int:
    """A port from which on all these offsets are free. Other test runs avoid them, also before a server listens or while it restarts."""
    wanted = list(offsets)

    def is_taken(port: int) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((address, port)) == 0

    for base in random.sample(range(20_000, 30_000, PORTS_PER_HOST), 100):
        if not any(is_taken(base + offset) for offset in wanted) and reserve({(base + offset) // PORTS_PER_HOST for offset in wanted}):
            return base
    raise RuntimeError("no free ports")


def free_base(hosts: int, regions: int = 1) -> int:
    """A base port for so many hosts of `atoll dev`, in each of its regions."""
    firsts = [PORTS_PER_REGION * region + PORTS_PER_HOST * host for region in range(regions) for host in range(hosts)]
    return free_ports("127.0.0.1", (first + port for first in firsts for port in PORTS))


class Dev:
    """`atoll dev` on the directory `data`, with its log beside it. It is ready within a `with`, and stopped after it."""

    def __init__(self, binary: Path | str, data: Path | str, *options: object, variables: dict[str, str] | None = None):
        self.binary, self.data, self.options = binary, data, [str(option) for option in options]
        self.variables = variables or {}
        self.log = Path(f"{data}.log")

    def __enter__(self) -> Self:
        with open(self.log, "wb") as log:
            command = [self.binary, "dev", "--data", self.data, *self.options]
            self.process = subprocess.Popen(command, env=os.environ | self.variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            eventually("the cluster is ready", self._is_ready, START_S, 0.1)
        except BaseException:
            print(self.text()[-4_000:])
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, f"atoll dev ended with {self.process.returncode}"
        return "ready in" in self.text()

    def stop(self) -> int:
        """Stops it in order, or kills it if that takes too long. Returns its exit status."""
        self.process.terminate()
        try:
            return self.process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.process.wait()

    def text(self) -> str:
        """All that it has printed."""
        return self.log.read_text(encoding="utf-8", errors="replace")

    def pids(self) -> list[int]:
        """The services of all hosts, without `atoll dev` itself."""
        return [int(pid) for pid in Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()]
