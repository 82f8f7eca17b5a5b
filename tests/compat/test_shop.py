"""A shop keeps its Django sessions on the Redis port and its carts over HTTP, while the hosts change from the last release to this build."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.compat.test_upgrade import Served, command
from tests.sessions.apps import Browser, running
from tests.sessions.install import install
from tests.sessions.stories import NEAR, SETTINGS, haproxy, server
from tests.support.harness import eventually
from tests.support.http import get_json, post_json

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated, pytest.mark.needs("haproxy")]


def add_book(hosts: Served, cart: str, click: int) -> None:
    url = f"{hosts.url(hosts.numbers()[click % 2])}/v1/kv/carts/{cart}?return_body&timeout_ms=20000"
    post_json(url, {"update": {"book": {"increment": 1}}}, {"Idempotency-Key": f"click-{click}"})


@pytest.fixture
def django():
    return install("django")


def test_sessions_and_carts_survive_the_upgrade(django, old_binary, binary):
    new = str(binary)
    with Served(str(old_binary), 3, settings=SETTINGS) as hosts, haproxy(hosts) as port:
        ask = server("127.0.0.1", port)
        with running(["django"], [f"redis://127.0.0.1:{port}"], django, Path(hosts.folder.name)) as (app,):
            is_over = threading.Event()
            staying, gone = [], []

            def shop() -> int:
                """Each visitor logs in and adds a book, and every second one logs out. Returns their number."""
                for number in itertools.count():
                    if is_over.is_set():
                        return number
                    visitor = Browser(app, f"visitor-{number}")
                    visitor.log_in(NEAR)
                    visitor.write(NEAR, "tea")
                    add_book(hosts, f"cart-{number % 5}", number)
                    if number % 2:
                        eventually("the logout ends", lambda visitor=visitor: visitor.ask(NEAR, "/logout")[0] in (200, 401))
                    (gone if number % 2 else staying).append(visitor)
                    time.sleep(0.1)

            with ThreadPoolExecutor(1) as thread:
                shopping = thread.submit(shop)
                try:
                    eventually("the release has sessions", lambda: len(gone) >= 5)
                    for k in (1, 2, 3):
                        hosts.change(k, new)
                    eventually("finalized", lambda: command(hosts, new, "upgrade", "finalize", "--yes").returncode == 0)
                finally:
                    is_over.set()
                visitors = shopping.result()

            print(f"{visitors} visitors; answers other than 200: {dict(app.failures)}")
            for visitor in staying:
                visitor.is_known(NEAR)
            assert {visitor.ask(NEAR, "/me")[0] for visitor in gone} == {401}
            assert ask(app, "DBSIZE").body == b"%d" % len(staying)
            assert sum(get_json(f"{hosts.url(1)}/v1/kv/carts/cart-{n}?r=all")["book"] for n in range(5)) == visitors
