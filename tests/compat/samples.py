"""Objects whose stored form depends on the cluster version. Every release must show them alike, and accept the contexts of the other."""

import json
import time
import uuid
from typing import NamedTuple

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import Response, fetch, get_json, request

OBJECTS, SESSIONS = "samples", "sample-sessions"
TIMEOUT_MS = 20_000
# More than a counter lists one by one.
BUSY = 20


class Shown(NamedTuple):
    """What a read shows of an object."""

    value: object
    etag: str | None
    expires_at: str | None


def configure(hosts: Hosts) -> None:
    """Creates the session bucket."""
    hosts.atoll("bucket", "set", SESSIONS, "--delete-wins", "--ttl-s", "1h")
    eventually("all routers know the bucket", lambda: all(get_json(f"{hosts.url(k)}/v1/buckets/{SESSIONS}")["delete_wins"] for k in hosts.numbers()))


class Samples:
    """One object of each kind, written through the router at `url`."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.tag = uuid.uuid4().hex
        self.contexts: dict[str, str] = {}
        self.shown: dict[str, Shown] = {}
        self._send("POST", "revived", {"add": ["expired"]}, "&ttl_s=1")
        expired = time.monotonic() + 1.5
        self._count(BUSY)
        self._send("DELETE", "counter", context=self._read("counter").context)
        self._count(BUSY)
        self._send("POST", "cart", {"update": {"book": {"increment": 2}, "pen": {"increment": 1}, "notes": {"add": ["gift", "rush"]}}}, "&ttl_s=3600")
        self._send("POST", "cart", {"drop": ["book"], "update": {"notes": {"remove": ["rush"]}}}, context=self._read("cart").context)
        self._send("PATCH", "cart", query="&ttl_s=7200")
        for kind in ("session", "logout", "plain", "deleted", "converted"):
            self._send("PUT", kind, 1)
        self._send("PATCH", "session", query="&ttl_s=7200")
        self._send("POST", "converted", {"increment": 1}, "&convert")
        self._send("POST", "checkout", {"update": {"book": {"increment": 1}}})
        self._send("DELETE", "logout")
        for kind in ("deleted", "checkout"):
            self._send("DELETE", kind, context=self._read(kind).context)
        time.sleep(max(0, expired - time.monotonic()))
        self._send("POST", "revived", {"add": ["new"]})
        crdts = {"counter": BUSY, "cart": {"pen": 1, "notes": ["gift"]}, "converted": 2, "revived": ["new"], "checkout": None}
        self.expect(url, crdts | {"session": 1, "logout": None, "plain": 1, "deleted": None})

    def values(self) -> dict[str, object]:
        return {kind: shown.value for kind, shown in self.shown.items()}

    def expect(self, url: str, values: dict[str, object]) -> None:
        """The objects have these values. Remembers their ETags, expiries and contexts."""
        self.url = url
        reads = {kind: self._read(kind) for kind in values}
        self.shown = {kind: self._shown(read) for kind, read in reads.items()}
        self.contexts = {kind: read.headers.get("x-atoll-context", "") for kind, read in reads.items()}
        assert self.values() == values, (url, self.values(), values)

    def check(self, url: str) -> None:
        """The values, ETags and expiries have not changed."""
        self.url = url
        found = {kind: self._shown(self._read(kind)) for kind in self.shown}
        assert found == self.shown, (url, {kind: (found[kind], shown) for kind, shown in self.shown.items() if found[kind] != shown})

    def edit(self, url: str) -> None:
        """Writes with the remembered contexts and ETags. Removals take what was read then, and leave what is added now."""
        self.check(url)
        before = self.values()
        self._count(3)
        self._send("DELETE", "counter", context=self.contexts["counter"])
        self._count(BUSY)
        self._send("POST", "cart", {"update": {"pen": {"increment": 5}, "notes": {"add": [note := uuid.uuid4().hex]}}})
        self._send("POST", "cart", {"drop": ["pen", "notes"]}, context=self.contexts["cart"])
        self._send("PUT", "session", note, context=self.contexts["session"])
        self._send("PATCH", "session", query="&ttl_s=7200")
        self._send("PUT", "plain", note, headers={"If-Match": str(self.shown["plain"].etag)})
        self._send("PUT", "deleted", note, context=self.contexts["deleted"])
        self._send("DELETE", "deleted", context=self._read("deleted").context)
        self.expect(url, before | {"counter": 3 + BUSY, "cart": {"pen": 5, "notes": [note]}, "session": note, "plain": note})

    def _count(self, times: int) -> None:
        """Every other increment is a retry whose first attempt was lost."""
        for turn in range(times):
            retry = {"X-Atoll-Repeated": "true"} if turn % 2 else {}
            self._send("POST", "counter", {"increment": 1}, headers={"Idempotency-Key": uuid.uuid4().hex} | retry)

    def _address(self, kind: str) -> str:
        bucket = SESSIONS if kind in ("session", "logout") else OBJECTS
        return f"{self.url}/v1/kv/{bucket}/{self.tag}-{kind}?timeout_ms={TIMEOUT_MS}"

    def _send(self, method: str, kind: str, body: object = None, query: str = "", context: str = "", headers: dict[str, str] | None = None) -> None:
        headers = (headers or {}) | ({"X-Atoll-Context": context} if context else {})
        fetch(method, f"{self._address(kind)}&w=all{query}", None if body is None else json.dumps(body), headers, 2 * TIMEOUT_MS / 1000)

    def _read(self, kind: str) -> Response:
        read = request("GET", f"{self._address(kind)}&r=all", timeout=2 * TIMEOUT_MS / 1000)
        assert read.status in (200, 404), (self.url, kind, read)
        return read

    @staticmethod
    def _shown(read: Response) -> Shown:
        return Shown(read.json() if read.status == 200 else None, read.headers.get("etag"), read.headers.get("x-atoll-expires-at"))
