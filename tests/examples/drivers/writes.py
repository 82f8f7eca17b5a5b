"""The Python client's driver for test_writes.py, which describes the requests. Its argument is the client's sources."""

import importlib
import os
import sys
from typing import Any

sys.path.insert(0, sys.argv[1])
atoll = importlib.import_module("atoll")
client = atoll.Client(os.environ["ATOLL_ENDPOINT"], timeout=60)
reads: list[Any] = []
errors: list[Any] = []

CHANGES = {
    "increment": {"update": {"count": {"increment": 1}}},
    "set": {"update": {"count": {"set": 5}}},
    "remove": {"update": {"tags": {"remove": ["theirs"]}}},
    "drop": {"drop": ["count"]},
}
UPDATE_OPTIONS: dict[str, dict[str, object]] = {
    "": {},
    "meta": {"meta": {"editor": "me"}},
    "no_meta": {"meta": {}},
    "type": {"content_type": "text/csv"},
    "one": {"r": 1, "w": 1},
}


def write(bucket: Any, key: str, action: str, basis: str) -> None:
    options = {"context": reads[-1].context} if basis == "context" else {"if_match": reads[-1].etag}
    match action:
        case "put":
            bucket.put(key, "mine", **options)
        case "delete":
            bucket.delete(key, **options)
        case "touch":
            bucket.touch(key, ttl=60, **options)
        case _:
            bucket.change(key, CHANGES[action], **options)


def update(bucket: Any, key: str, result: str, option: str = "") -> None:
    def merge(siblings: Any) -> object:
        texts = sorted(version.text for version in siblings)
        text = "+".join([*texts, "mine"])
        action = atoll.Update.KEEP if "theirs" in texts else atoll.Update.DELETE
        return {"text": text, "bytes": text.encode(), "json": {"text": text}, "delete": action}[result]

    bucket.update(key, merge, **UPDATE_OPTIONS[option])


def store(bucket: Any, key: str, call: str, number: str) -> None:
    value = {"total": float(number)}
    match call:
        case "put":
            bucket.put(key, value)
        case "update":
            bucket.update(key, lambda _: value)
        case "set":
            bucket.change(key, {"set": value})
        case "batch_put":
            client.batch([atoll.Put(bucket.name, key, value)])
        case "batch_set":
            client.batch([atoll.Change(bucket.name, key, {"set": value})])


def run(request: str, name: str, key: str, *words: str) -> None:
    bucket = client.bucket(name)
    match [request, *words]:
        case ["read"]:
            reads.append(bucket.get(key))
        case ["batch_write", "delete"]:
            client.batch([atoll.Delete(name, key, context=reads[-1].context)])
        case ["batch_write", action]:
            client.batch([atoll.Change(name, key, CHANGES[action], context=reads[-1].context)])
        case ["batch", other]:
            client.batch([atoll.Change(name, one, {"increment": 1}) for one in (key, other)])
        case ["batch", other, "again"]:
            client.batch([atoll.Change(name, one, {"increment": 1}) for one in (key, other)], idempotency_key=errors[-1].idempotency_key)
        case _:
            calls: dict[str, Any] = {"write": write, "update": update, "store": store}
            calls[request](bucket, key, *words)


for line in sys.stdin:
    try:
        run(*line.removesuffix("\n").split("\t"))
        response = "ok"
    except atoll.AtollError as error:
        errors.append(error)
        response = error.code
    except ValueError:
        response = "refused"
    print(response, flush=True)
