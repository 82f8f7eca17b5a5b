"""The driver of the cart guide. The module `page` has the guide's functions."""

import importlib
import sys

page = importlib.import_module("page")


def respond(words: list[str]) -> object:
    match words:
        case ["add", user, product, quantity, click]:
            page.add(user, product, int(quantity), click)
            return "ok"
        case ["show", user]:
            return page.order_id_of(user, page.carts.get(user).etag)
        case ["check_out", user, order_id]:
            result = page.check_out(user, order_id)
            return "refused" if result in ("empty", "changed") else result
    raise ValueError(f"unknown request: {words}")


for line in sys.stdin:
    try:
        print(respond(line.removesuffix("\n").split("\t")), flush=True)
    except Exception as error:  # noqa: BLE001
        print(f"error: {error!r}", flush=True)
