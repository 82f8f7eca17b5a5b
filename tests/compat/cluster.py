"""A development cluster in a network of its own, for data directories that name their ports."""

import json
import os
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from tests.support.harness import Dev
from tests.support.http import request

HOSTS = (1, 2, 3)
BASE_PORT = 21700


def runs(process, binary):
    """True if a process, a folder in /proc, runs this binary and has not ended."""
    try:
        return os.path.samefile(process / "exe", binary)
    except OSError:
        return False


class Cluster(Dev):
    """`atoll dev` that must end in order, unless it is killed."""

    def __exit__(self, *_):
        assert self.stop() == 0, self.text()

    def kill(self):
        """Ends all processes of this binary in the namespace without notice."""
        while alive := [int(child.name) for child in Path("/proc").glob("[0-9]*") if runs(child, self.binary)]:
            for process in alive:
                with suppress(ProcessLookupError):
                    os.kill(process, signal.SIGKILL)
            time.sleep(0.1)
        self.process.wait()

    def atoll(self, *words, status=0):
        """A command that must end with `status`; what it prints, or its complaint."""
        env = {**os.environ, "ATOLL_ENDPOINT": f"http://127.0.0.1:{BASE_PORT}"}
        done = subprocess.run([self.binary, *words], env=env, capture_output=True, text=True, check=False)
        assert done.returncode == status, f"{words}: {done.returncode}: {done.stdout}{done.stderr}"
        return done.stderr if status else done.stdout


def ask(host, method, path, body=None, headers=None):
    """Status, headers in lower case, body."""
    return request(method, f"http://127.0.0.1:{BASE_PORT + 100 * (host - 1)}{path}", body, headers, 20)


def shown(host: int, path: str, r: str = "all") -> list:
    """An object as a reader sees it: the status, and its values in order. A busy machine gets time for it."""
    status, headers, body = ask(host, "GET", f"{path}?r={r}&timeout_ms=15000")
    if status == 200:
        return [200, headers.get("content-type"), [body.decode()]]
    if status == 300:
        return [300, None, sorted(sibling["value"] for sibling in json.loads(body)["siblings"])]
    return [status, headers.get("x-atoll-deleted"), []]
