"""Takes the steps of `test_carts.py` with the Python client: JSON from standard input, and the carts that were read to standard output."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

from atoll import Client

steps = json.load(sys.stdin)
clients = {url: Client(url, timeout=20) for url in {step["url"] for step in steps}}


def take(step: dict) -> object:
    carts = clients[step["url"]].bucket("carts")
    if isinstance(step["action"], dict):
        carts.change(step["key"], step["action"])
        return None
    cart = carts.get(step["key"])
    if step["action"] == "check out":
        carts.delete(step["key"], context=cart.context)
    return cart.json(default=None)


with ThreadPoolExecutor(4) as pool:
    print(json.dumps(list(pool.map(take, steps))))
