"""Faults that several scenarios inject."""

import random
import signal
import struct
import subprocess
import threading
import time
from pathlib import Path

from tests.support.hosts import sh
from tests.support.http import get_json

SIDES = ((1, 2), (3, 4))
DAY_S = 86_400


def mount_new(folder: Path, options: str, kind: str = "tmpfs") -> Path:
    """Mounts a file system, which disappears with the namespaces of an isolated test."""
    folder.mkdir(exist_ok=True)
    sh("mount", "-t", kind, "-o", options, kind, folder)
    return folder


def fill(folder):
    """Takes the last byte of a file system."""
    with open(folder / "ballast", "ab", buffering=0) as file:
        for size in (1 << 20, 4096):
            try:
                while file.write(bytes(size)) == size:
                    pass
            except OSError:
                pass


def empty(folder):
    """Gives back what `fill` took."""
    (folder / "ballast").unlink()


def state(hosts, k):
    """The state of a host's store."""
    return get_json(f"{hosts.url(k, 7710)}/v1/store")["state"]


class Hangs:
    """Storage nodes of some hosts hang for a moment, one after the other. Use with `with`."""

    def __init__(self, hosts, side, chance):
        self.processes = [hosts.processes[k, "storage-node"] for k in side]
        self.chance, self.over = random.Random(chance.random()), threading.Event()
        self.freezes = []
        self.thread = threading.Thread(target=self._run)

    def __enter__(self):
        self.thread.start()
        return self

    def seconds_frozen(self, start, end):
        return sum(max(0, min(end, until) - max(start, since)) for since, until in self.freezes)

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()

    def _run(self):
        while not self.over.wait(self.chance.uniform(0.1, 0.8)):
            process = self.chance.choice(self.processes)
            process.send_signal(signal.SIGSTOP)
            now, seconds = time.monotonic(), self.chance.uniform(0.02, 0.6)
            self.freezes.append((now, now + seconds))
            time.sleep(seconds)
            process.send_signal(signal.SIGCONT)


class Faults:
    """What can go wrong with the hosts, each by name: a context in which it does."""

    def __init__(self, folder, count=3):
        self.folder, self.hosts, self.hangs = Path(folder), None, None
        # The threads of the workloads draw from the shared generator, so the seed would not decide the faults.
        self.chance = random.Random(random.random())
        shim = self.folder / "faults.so"
        source = Path(__file__).with_name("faults.c")
        subprocess.run(["gcc", "-shared", "-fPIC", "-O1", "-o", shim, source, "-ldl"], check=True)
        self.environment = {}
        for k in range(1, count + 1):
            self.file("clock", k).write_bytes(struct.pack("<q", 0))
            self.file("sync", k).write_text("0")
            settings = {"LD_PRELOAD": str(shim), "FAULTS_CLOCK": str(self.file("clock", k)), "FAULTS_CONTROL": str(self.file("sync", k))}
            for service in ("membership", "storage-node", "router", "anti-entropy-worker"):
                self.environment[k, service] = settings
        self.small = self.folder / "small"
        self.small.mkdir()

    def file(self, what, k):
        """The file that rules a fault of host `k`."""
        return self.folder / f"{what}-{k}"

    def set_clock(self, k, off_s):
        """Sets the clock of host `k` some seconds ahead."""
        with open(self.file("clock", k), "r+b") as file:
            file.write(struct.pack("<q", round(off_s * 1000)))

    def clock(self, begins):
        """The clock of host 1 is up to a day off."""
        self.set_clock(1, self.chance.choice((-300, self.chance.randrange(-DAY_S, DAY_S))) if begins else 0)

    def hang(self, begins):
        """Storage nodes hang for fractions of a second."""
        if begins:
            self.hangs = Hangs(self.hosts, self.hosts.numbers(), self.chance)
            self.hangs.__enter__()
        else:
            self.hangs.__exit__()

    def kill(self, begins):
        """Host 2 is killed, and comes back."""
        if begins:
            self.hosts.kill(2)
        else:
            self.hosts.start(2)

    def cut(self, begins):
        """Host 2 reaches nobody but its clients."""
        if begins:
            self.hosts.cut([2], [1, 3])
        else:
            self.hosts.heal()

    def sync(self, begins):
        """Syncs of host 1 fail."""
        self.file("sync", 1).write_text("1" if begins else "0")

    def full(self, begins):
        """The disk of host 3 is full to the last byte."""
        if begins:
            fill(self.small)
        else:
            empty(self.small)

    ALL = ("clock", "hang", "kill", "cut", "sync", "full")
