"""The driver of the Python client's README. Its arguments are the client's sources, the folder with the page's code, and the quick start's customer."""

import contextlib
import io
import sys
from pathlib import Path
from typing import Any

SOURCES, FOLDER, CUSTOMER = sys.argv[1:]
sys.path.insert(0, SOURCES)


def run(name: str) -> dict[str, Any]:
    variables: dict[str, Any] = {}
    with contextlib.redirect_stdout(io.StringIO()):
        exec(Path(FOLDER, name).read_text(encoding="utf-8"), variables)  # noqa: S102
    return variables


page = run("definitions.py")
shown: list[object] = []


def respond(words: list[str]) -> object:
    match words:
        case ["quick_start"]:
            run("quick_start.py")["client"].close()
            return CUSTOMER
        case ["add", user, product, quantity, click]:
            page["add_item"](user, product, int(quantity), click)
            return "ok"
        case ["show", user]:
            shown.append(page["carts"].get(user))
            return len(shown) - 1
        case ["check_out", user, number]:
            return "ordered" if page["check_out"](user, shown[int(number)]) else "refused"
        case ["log_in", user]:
            return page["log_in"](user)
        case ["current_user", session_id]:
            return page["current_user"](session_id) or ""
        case ["log_out", session_id]:
            page["log_out"](session_id)
            return "ok"
    raise ValueError("unknown request")


for line in sys.stdin:
    try:
        response = respond(line.removesuffix("\n").split("\t"))
    except Exception as error:  # noqa: BLE001
        response = f"error: {error!r}"
    print(response, flush=True)
