"""What customers do in a shop that was copied from a page, and what must then be stored.

A story acts through the page's code, and reads the result from the cluster. The expected orders follow from what the customer did."""

import contextlib
import hashlib
import json
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from urllib.parse import quote

from tests.examples.driver import Driver
from tests.examples.relay import Refusal, Relay
from tests.support.http import fetch, get_json, request

Lines = dict[str, int]
TIMEOUT_S = 60
PATIENT = f"timeout_ms={TIMEOUT_S}000"
BOOK = "book"
# The members of an order are separated by spaces, and this name needs quotes in JSON.
PEN = 'red "gel" pen: 0.5 mm, größe/M'


class Cart(NamedTuple):
    lines: Lines
    orders: dict[str, Lines]

    def has(self, lines: Lines, *orders: Lines) -> bool:
        """Whether it has these lines, and these orders in any sequence."""
        return self.lines == lines and Counter(frozenset(one.items()) for one in self.orders.values()) == Counter(frozenset(one.items()) for one in orders)


class Shop(NamedTuple):
    """Two application servers with the code of a page. The requests of the first pass through the relay."""

    cluster: str
    relay: Relay
    server: Driver
    other_server: Driver

    def cart_url(self, user: str) -> str:
        return f"{self.cluster}/v1/kv/carts/{quote(user, safe='')}?{PATIENT}"

    def cart(self, user: str) -> Cart:
        response = request("GET", self.cart_url(user), timeout=TIMEOUT_S)
        assert response.status in (200, 404), response
        stored: dict[str, Any] = response.json() if response.status == 200 else {}
        orders: dict[str, Lines] = {}
        for member in stored.get("orders", []):
            order_id, quantity, line = member.split(" ", 2)
            orders.setdefault(order_id, {})[line] = int(quantity)
        return Cart(stored.get("lines", {}), orders)

    def expect(self, user: str, lines: Lines, *orders: Lines) -> None:
        cart = self.cart(user)
        assert cart.has(lines, *orders), f"expected the lines {lines} and the orders {orders}, but found {cart}"

    def add(self, user: str, product: str, quantity: int) -> None:
        self.server.ask("add", user, product, quantity, unique())

    def add_elsewhere(self, user: str, product: str, quantity: int) -> None:
        change = {"update": {"lines": {"update": {product: {"increment": quantity}}}}}
        fetch("POST", self.cart_url(user), json.dumps(change), timeout=TIMEOUT_S)

    def check_out(self, user: str) -> str:
        return self.server.ask("check_out", user, self.server.ask("show", user))

    def session_keys(self) -> list[str]:
        keys: list[str] = get_json(f"{self.cluster}/v1/kv/sessions?{PATIENT}", TIMEOUT_S)["keys"]
        return keys


@contextlib.contextmanager
def open_shop(cluster: str, command: list[str]) -> Iterator[Shop]:
    with Relay(cluster) as relay, Driver(command, relay.url) as server, Driver(command, cluster) as other_server:
        yield Shop(cluster, relay, server, other_server)


def unique() -> str:
    return uuid.uuid4().hex


def new_customer() -> str:
    return f"Zoë O'Neil/{unique()}"


def key_of(session_id: str) -> str:
    return hashlib.sha256(session_id.encode()).hexdigest()


def similar_to(session_id: str) -> str:
    return session_id[:-1] + ("1" if session_id[-1] == "0" else "0")


def repeated_purchases(shop: Shop) -> None:
    user = new_customer()
    for _ in range(3):
        shop.add(user, BOOK, 2)
        assert shop.check_out(user) == "ordered"
    shop.expect(user, {}, *[{BOOK: 2}] * 3)


def double_click(shop: Shop) -> None:
    user = new_customer()
    click = unique()
    for server in (shop.server, shop.other_server):
        server.ask("add", user, BOOK, 2, click)
    shop.expect(user, {BOOK: 2})

    # The second click arrives after the first has ended.
    page = shop.server.ask("show", user)
    assert shop.server.ask("check_out", user, page) == "ordered"
    shop.server.ask("check_out", user, page)
    shop.expect(user, {}, {BOOK: 2})

    # The second click overtakes the first.
    shop.add(user, PEN, 1)
    page = shop.server.ask("show", user)
    same_page = shop.other_server.ask("show", user)
    shop.relay.before_next_write(lambda: shop.other_server.ask("check_out", user, same_page))
    shop.server.ask("check_out", user, page)
    shop.expect(user, {}, {BOOK: 2}, {PEN: 1})


def changed_cart(shop: Shop) -> None:
    user = new_customer()
    shop.add(user, BOOK, 2)
    page = shop.server.ask("show", user)
    shop.add_elsewhere(user, PEN, 1)
    assert shop.server.ask("check_out", user, page) == "refused"
    shop.expect(user, {BOOK: 2, PEN: 1})

    # The cart changes at the last moment, after any check that the application makes.
    page = shop.server.ask("show", user)
    shop.relay.before_next_write(lambda: shop.add_elsewhere(user, BOOK, 1))
    assert shop.server.ask("check_out", user, page) == "refused"
    shop.expect(user, {BOOK: 3, PEN: 1})

    assert shop.check_out(user) == "ordered"
    shop.expect(user, {}, {BOOK: 3, PEN: 1})


def interrupted_checkout(shop: Shop) -> None:
    for refusal in [Refusal(409, "conflict", "not_applied"), *(Refusal(504, "deadline_exceeded", "unknown", applied) for applied in (False, True))]:

        def refuse(refusal: Refusal = refusal) -> None:
            raise refusal

        user = new_customer()
        shop.add(user, BOOK, 2)
        shop.relay.before_next_write(refuse)
        assert shop.check_out(user) == "ordered"
        shop.expect(user, {}, {BOOK: 2})


def cart_was_not_empty(shop: Shop) -> None:
    user = new_customer()
    shop.add_elsewhere(user, BOOK, 3)
    shop.add_elsewhere(user, PEN, 12)
    shop.add(user, BOOK, 2)
    assert shop.check_out(user) == "ordered"
    shop.expect(user, {}, {BOOK: 5, PEN: 12})


def empty_cart(shop: Shop) -> None:
    user = new_customer()
    page = shop.server.ask("show", user)
    assert shop.server.ask("check_out", user, page) == "refused"
    assert request("GET", shop.cart_url(user), timeout=TIMEOUT_S).status == 404

    shop.add(user, BOOK, 1)
    assert shop.server.ask("check_out", user, page) == "refused"
    assert shop.check_out(user) == "ordered"
    assert shop.check_out(user) == "refused"
    shop.expect(user, {}, {BOOK: 1})


def two_customers(shop: Shop) -> None:
    """Equal carts on one host make different orders."""
    users = [new_customer(), new_customer()]
    for user in users:
        shop.add(user, BOOK, 2)
    for user in users:
        assert shop.check_out(user) == "ordered"
        shop.expect(user, {}, {BOOK: 2})
    assert shop.cart(users[0]).orders.keys() != shop.cart(users[1]).orders.keys(), "two customers share an order ID"


def quick_start(shop: Shop) -> None:
    """Readers run it again and again, on a cart that may not be empty."""
    user = shop.server.ask("quick_start")
    fetch("DELETE", shop.cart_url(user), timeout=TIMEOUT_S)
    shop.add_elsewhere(user, BOOK, 3)
    shop.add_elsewhere(user, PEN, 1)
    for _ in range(3):
        shop.server.ask("quick_start")
    shop.expect(user, {}, {BOOK: 5, PEN: 1}, {BOOK: 2}, {BOOK: 2})


def logout(shop: Shop) -> None:
    user = new_customer()
    laptop = shop.server.ask("log_in", user)
    phone = shop.server.ask("log_in", user)
    assert shop.other_server.ask("current_user", laptop) == user

    # The logout overtakes a request that renews the session.
    shop.relay.before_next_write(lambda: shop.other_server.ask("log_out", laptop))
    shop.server.ask("current_user", laptop)
    assert shop.server.ask("current_user", laptop) == ""
    shop.server.ask("log_out", laptop)
    assert shop.server.ask("current_user", laptop) == ""
    assert shop.server.ask("current_user", phone) == user

    # The login may still be on its way from another region. A logout that finds no session must leave a tombstone, which wins over it.
    pending = similar_to(phone)
    shop.server.ask("log_out", pending)
    tombstone = request("GET", f"{shop.cluster}/v1/kv/sessions/{key_of(pending)}?{PATIENT}", timeout=TIMEOUT_S)
    assert "x-atoll-context" in tombstone.headers, "the logout was not stored"


def invented_session_id(shop: Shop) -> None:
    real = shop.server.ask("log_in", new_customer())
    stored = shop.session_keys()
    for invented in ["", " ", ".", "..", "/../" * 9, "%00", "größe", "a" * len(real), "a" * 2000, similar_to(real), *stored[:3]]:
        assert shop.server.ask("current_user", invented) == "", invented
        shop.server.ask("log_out", invented)
    assert shop.session_keys() == stored


def session_id_stays_secret(shop: Shop) -> None:
    """URLs reach logs and error reports, and keys reach backups."""
    session_id = shop.server.ask("log_in", new_customer())
    assert key_of(session_id) in shop.session_keys()
    shop.server.ask("current_user", session_id)
    shop.server.ask("log_out", session_id)
    assert not [one for one in shop.relay.seen if session_id in one]


Story = Callable[[Shop], None]
CART_STORIES: list[Story] = [repeated_purchases, double_click, changed_cart, interrupted_checkout, cart_was_not_empty, empty_cart, two_customers]
SESSION_STORIES: list[Story] = [logout, invented_session_id, session_id_stays_secret]
