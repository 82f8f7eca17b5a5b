"""A client of a cluster, by default the composed one: single requests, and a load that remembers what was acknowledged."""

import concurrent.futures
import pathlib
import random
import ssl
import threading
import time
import uuid
from typing import Self

from tests.support.harness import until
from tests.support.http import Client, Response
from tests.support.resp import OK, Connection, Reply

# The routers that the composition publishes.
COMPOSED = {"h1": ("127.0.0.1", 7700), "h2": ("127.0.0.1", 7800), "h3": ("127.0.0.1", 7900)}

# Connections to each host over which a load is read back.
READERS = 4
# Time for each of these reads. A busy machine can stand still for longer than the default deadline, and that loses no write.
READ_S = 20


class Door:
    """Where routers are, and how they are spoken to: in clear and without a key, unless a CA and a key are given."""

    def __init__(self, ca: pathlib.Path | None = None, key: str | None = None, hosts: dict[str, tuple[str, int]] = COMPOSED):
        self.hosts, self.key = hosts, key
        self.tls = ssl.create_default_context(cafile=ca) if ca else None
        self.headers = {"Authorization": f"Bearer {key}"} if key else {}

    def connect(self, host: str, timeout: float) -> Client:
        address, port = self.hosts[host]
        return Client(f"{address}:{port}", timeout, self.tls, self.headers)

    def redis(self, host: str, *command: str) -> Reply:
        """One command on a new connection to the port of the Redis protocol, which is two above that of HTTP."""
        address, port = self.hosts[host]
        with Connection(address, port + 2, self.tls) as link:
            return link.pipeline([*[("AUTH", self.key)] * bool(self.key), command])[-1]

    def has_redis(self, host: str) -> bool:
        """Whether anything answers there."""
        try:
            return bool(self.redis(host, "PING"))
        except ConnectionError:
            return False


OPEN = Door()


def ask(
    host: str, method: str, path: str, body: bytes | None = None, timeout: float = 5.0, door: Door = OPEN, **headers: str
) -> Response:
    """One request to a host's router; OSError where nothing answers."""
    with door.connect(host, timeout) as client:
        return client.request(method, path, body, **headers)


def share_session(door: Door, key: str) -> None:
    """A session that one host takes over the Redis protocol is there at all hosts, also over HTTP."""
    first = next(iter(door.hosts))
    until("a session is stored", 60, lambda: (reply := door.redis(first, "SET", key, "alice", "EX", "1800")) == OK or reply)
    for host in door.hosts:
        until(f"{host} has the session", 60, lambda host=host: (reply := door.redis(host, "GET", key)) == Reply("$", b"alice") or reply)
    assert ask(first, "GET", f"/v1/kv/redis-0/{key}?timeout_ms={READ_S * 1000}", timeout=READ_S + 10, door=door).body == b"alice"


class Load:
    """Writers that put objects of their own through any host, and try the others where one fails, in so many rounds."""

    def __init__(self, writers: int = 4, door: Door = OPEN, pause_s: float = 0.04, rounds: int = 1):
        self.door, self.pause_s, self.rounds = door, pause_s, rounds
        self.acked: dict[str, bytes] = {}
        # Writes that no host took, and single requests that failed.
        self.refused: list[str] = []
        self.failures: list[str] = []
        self.retried = 0
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._write, daemon=True) for _ in range(writers)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _write(self) -> None:
        while not self._stop.is_set():
            self.put(str(uuid.uuid4()))
            time.sleep(self.pause_s)

    def put(self, key: str) -> None:
        """A retry carries the same name of the write, so that it is applied once."""
        value, name, why = random.randbytes(200), str(uuid.uuid4()), []
        for host in (host for _ in range(self.rounds) for host in random.sample(list(self.door.hosts), len(self.door.hosts))):
            try:
                answer = ask(host, "PUT", f"/v1/kv/load/{key}", value, door=self.door, Idempotency_Key=name)
                if answer.status == 204:
                    with self._lock:
                        self.acked[key] = value
                        self.retried += bool(why)
                        self.failures += why
                    return
                why.append(f"{host}: {answer.status} {answer.body[:120]!r}")
            except OSError as error:
                why.append(f"{host}: {error}")
        with self._lock:
            self.failures += why
            self.refused.append("; ".join(why))

    def count(self) -> int:
        with self._lock:
            return len(self.acked)

    def progress(self, what: str, seconds: float = 10) -> None:
        """Writes go on now."""
        before = self.count()
        until(f"writes while {what}", seconds, lambda: self.count() >= before + 20)


def lost(acked: dict[str, bytes], hosts: tuple[str, ...] = (), door: Door = OPEN) -> list[str]:
    """Acknowledged objects that some of these hosts does not return as they were written; all hosts, if none is named."""

    def read(host: str, keys: list[str]) -> list[str]:
        missing = []
        with door.connect(host, READ_S + 10) as connection:
            for key in keys:
                answer = connection.request("GET", f"/v1/kv/load/{key}?timeout_ms={READ_S * 1000}")
                if answer.status != 200 or answer.body != acked[key]:
                    missing.append(f"{key} through {host}: {answer.status} {answer.body[:400]!r}")
        return missing

    with concurrent.futures.ThreadPoolExecutor(READERS) as pool:
        reads = [pool.submit(read, host, list(acked)[first::READERS]) for host in hosts or door.hosts for first in range(READERS)]
        return [line for one in reads for line in one.result()]
