"""The Python client for `just cost clients`. clients.py describes the commands."""

import http.client
import sys
from collections.abc import Callable

from atoll import Client, Get

KEYS = 1000
VALUE = "x" * 1024

url = sys.argv[1]
client = Client(url, timeout=60)
sessions = client.bucket("sessions")
texts = client.bucket("text")
link = http.client.HTTPConnection(url.removeprefix("http://"))


def bare(key: str) -> int:
    link.request("GET", f"/v1/kv/text/{key}")
    return len(link.getresponse().read())


def save(key: str) -> int:
    sessions.put(key, VALUE)
    return len(VALUE)


def read_all(bucket: str) -> int:
    return len(client.batch(Get(bucket, f"key{number}") for number in range(KEYS))[-1].value)


OPERATIONS: dict[str, Callable[[str], int]] = {
    "bare": bare,
    "get": lambda key: len(texts.get(key).value),
    "save": save,
    "text": lambda _: read_all("text"),
    "binary": lambda _: read_all("binary"),
}

for command in sys.stdin:
    name, count = command.split()
    # The router may have closed it meanwhile.
    link.close()
    print(sum(OPERATIONS[name](f"key{number % KEYS}") for number in range(int(count))), flush=True)
