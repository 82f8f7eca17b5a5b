"""A driver is a small program around the code of one page, through which the stories use that code.

Each page has a module in this directory with its path, `PAGE`, and `build(text, folder)`. That function takes the code from the text of
the page, builds the driver in the empty folder, and returns its command. It replaces only the settings of the page's client: the endpoint
is `ATOLL_ENDPOINT`, without TLS or an API key, and the timeout is a minute.

A driver reads one request per line, with tabs between the words, and prints one line in response. It ends with its input.

| request | action | response |
|---|---|---|
| `quick_start` | runs the quick start as printed, which buys two books | the customer's name |
| `add USER PRODUCT QUANTITY CLICK` | adds to the cart; CLICK is the idempotency key | `ok` |
| `show USER` | reads the cart, as a checkout page does | a word that identifies this page |
| `check_out USER PAGE` | checks out from that page | `ordered`, or `refused` if the cart is empty or has changed |
| `log_in USER` | starts a session | its ID |
| `current_user ID` | checks a session | the user, or an empty line |
| `log_out ID` | ends a session | `ok` |

Any other failure is the response `error: MESSAGE`. A driver has no logic of its own: it only calls the page's functions.
"""

import os
import subprocess
from typing import Self

from tests.support.harness import STOP_S


class Driver:
    """A running driver. It is stopped after a `with`."""

    def __init__(self, command: list[str], endpoint: str) -> None:
        environment = os.environ | {"ATOLL_ENDPOINT": endpoint}
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.process.communicate(timeout=STOP_S)
        finally:
            self.process.kill()

    def ask(self, *words: object) -> str:
        assert self.process.stdin and self.process.stdout
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        response: str = self.process.stdout.readline()
        assert response, f"the driver has ended at {words}"
        assert not response.startswith("error: "), f"{words}: {response}"
        return response.removesuffix("\n")
