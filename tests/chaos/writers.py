"""Writers that several scenarios use."""

import base64
import json
import uuid
from collections.abc import Iterable

from tests.support.hosts import Hosts
from tests.support.http import fetch, request

BUCKET = "split"
BATCH_BYTES, BATCH_LINES = 500_000, 200


class Objects:
    """The objects of one bucket, by number, and which of them exist."""

    def __init__(self, hosts: Hosts, value_bytes: int) -> None:
        self.hosts, self.value_bytes, self.written = hosts, value_bytes, 0
        self.lines = max(1, min(BATCH_LINES, BATCH_BYTES // value_bytes))
        self.live: list[int] = []

    def value(self, number: int) -> str:
        return f"{number:09}." * (self.value_bytes // 10)

    def batch(self, op: str, numbers: Iterable[int]) -> list[dict]:
        lines = [{"op": op, "bucket": "space", "key": f"k{n}"} | ({"value": self.value(n)} if op == "put" else {}) for n in numbers]
        body = "".join(json.dumps(line) + "\n" for line in lines).encode()
        response = fetch("POST", f"{self.hosts.url(1)}/v1/batch?r=1&w=1&timeout_ms=60000", body, timeout=90)
        return [json.loads(line) for line in response.body.splitlines()]

    def put(self, count: int) -> list[dict]:
        """Puts new objects; the refusals."""
        numbers = range(self.written, self.written + count)
        self.written += count
        answers = self.batch("put", numbers)
        self.live += [n for n, answer in zip(numbers, answers, strict=True) if answer["status"] == 204]
        return [answer for answer in answers if answer["status"] != 204]

    def delete(self, count: int) -> None:
        """Deletes the oldest objects. Their keys are hashed, so they are all over the file."""
        gone, self.live = self.live[:count], self.live[count:]
        for at in range(0, count, BATCH_LINES):
            failed = [answer for answer in self.batch("delete", gone[at : at + BATCH_LINES]) if answer["status"] != 204]
            assert not failed, failed[0]

    def check(self, numbers: list[int]) -> None:
        for at in range(0, len(numbers), self.lines):
            part = numbers[at : at + self.lines]
            for n, answer in zip(part, self.batch("get", part), strict=True):
                assert answer.get("value") == self.value(n), f"k{n}: {str(answer)[:300]}"


class Writer:
    """Speaks to the routers of some hosts; the next one where one does not answer."""

    def __init__(self, hosts, reachable, bucket=BUCKET):
        self.hosts, self.reachable, self.at, self.bucket = hosts, list(reachable), 0, bucket

    def call(self, method, path, body=None, headers=None):
        """One request, tried at every router once."""
        for _ in self.reachable:
            k = self.reachable[self.at % len(self.reachable)]
            try:
                return request(method, self.hosts.url(k) + path, body, headers, 5)
            except OSError as error:
                print(f"router {k}: {error!r}")
                self.at += 1
        raise AssertionError(f"no router of {self.reachable} answers")

    def put(self, key, value, context=None, query=""):
        """An acknowledged write; its context."""
        # The same put at another router must not become a second version.
        headers = {"Idempotency-Key": str(uuid.uuid4())}
        if context:
            headers["X-Atoll-Context"] = context
        status, answered, body = self.call("PUT", f"/v1/kv/{self.bucket}/{key}{query}", value, headers)
        assert status == 204, f"PUT {key} on {self.reachable}: {status} {body[:300]!r}"
        return answered["x-atoll-context"]

    def values(self, key):
        """All values of a key, sorted. A busy machine gets time for it."""
        status, _, body = self.call("GET", f"/v1/kv/{self.bucket}/{key}?timeout_ms=20000")
        if status == 200:
            return [body.decode()]
        assert status == 300, f"GET {key}: {status} {body[:300]!r}"
        siblings = json.loads(body)["siblings"]
        return sorted(base64.b64decode(s["value_base64"]).decode() if "value_base64" in s else s["value"] for s in siblings)
