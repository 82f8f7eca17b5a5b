"""All that the shop keeps in Atoll: sessions, carts and orders. docs/carts.md explains the recipes.

A cart is one map:

    {"lines": {"book:hardcover": {"product": "book", "options": {"cover": "hardcover"}, "quantity": 2}},
     "merged": ["guest-7f3a"], "orders": ["1", "2"]}
"""

import secrets
from dataclasses import dataclass
from typing import TypedDict

from atoll import AnyChange, AtollError, Client, MapChange

# A session ends after this many seconds without a request.
SESSION_SECONDS = 1800
# The cart of a guest expires this many seconds after its last change.
GUEST_CART_SECONDS = 7 * 24 * 3600
# The owner of a cart is a user, or this prefix with a random ID.
GUEST = "guest-"


class Line(TypedDict):
    product: str
    options: dict[str, str]
    quantity: int


class Checkout(TypedDict):
    """The lines that a checkout ordered, and the context of the read that returned them."""

    lines: dict[str, Line]
    context: str | None


@dataclass(frozen=True)
class Cart:
    lines: dict[str, Line]
    merged: list[str]
    next_order: int
    context: str | None


class Store:
    def __init__(self, client: Client) -> None:
        self.sessions = client.bucket("sessions")  # A `lww` bucket: see `run`.
        self.carts = client.bucket("shop-carts")
        self.orders = client.bucket("shop-orders")

    def check_connection(self) -> None:
        """Raises `AtollError` if the cluster cannot be read."""
        self.sessions.get("connection-check")

    def log_in(self, user: str) -> str:
        session = secrets.token_hex(16)
        self.sessions.put(session, user, ttl=SESSION_SECONDS)
        return session

    def user_of(self, session: str) -> str | None:
        """Also extends the session. A touch never undoes a logout, as writing the value again could."""
        read = self.sessions.touch_and_get(session, ttl=SESSION_SECONDS)
        return read.text if read else None

    def log_out(self, session: str) -> None:
        self.sessions.delete(session)

    def cart(self, owner: str) -> Cart:
        # `notfound_ok` lets a new customer shop during a network partition. A guest cart is merged only once, so it must not be missed.
        read = self.carts.get(owner, notfound_ok=not owner.startswith(GUEST))
        cart = read.json(default={})
        return Cart(cart.get("lines", {}), cart.get("merged", []), len(cart.get("orders", [])) + 1, read.context)

    def add(self, owner: str, product: str, request: str, options: dict[str, str] | None = None) -> None:
        """Concurrent adds all count. A repetition of one `request` counts once."""
        line = Line(product=product, options=options or {}, quantity=1)
        name = ":".join([product, *(value for _, value in sorted(line["options"].items()))])
        self._change_lines(owner, {"update": {name: line_change(line, {"increment": 1})}}, request=request)

    def set_quantity(self, owner: str, name: str, quantity: int, context: str | None) -> None:
        """The quantity box, and minus: a decrement from a stale tab could leave -1, which would hide the next add.

        `context` is that of the page, so an add that the page did not show is counted on top. A line that is gone stays gone."""
        if quantity < 1:
            self.remove(owner, name, context)
        elif line := self.cart(owner).lines.get(name):
            self._change_lines(owner, {"update": {name: line_change(line, {"set": quantity})}}, context)

    def remove(self, owner: str, name: str, context: str | None) -> None:
        """Removes what the page with this `context` showed of the line."""
        self._change_lines(owner, {"drop": [name]}, context)

    def _change_lines(self, owner: str, lines: MapChange, context: str | None = None, request: str | None = None) -> None:
        ttl = GUEST_CART_SECONDS if owner.startswith(GUEST) else None
        self.carts.change(owner, {"update": {"lines": lines}}, context=context, ttl=ttl, idempotency_key=request)

    def merge(self, guest: str, user: str) -> None:
        """Adds a guest cart to the user's cart, once. `merged` stops a later retry, and the idempotency key a concurrent one."""
        lines = self.cart(guest).lines
        if lines and guest not in self.cart(user).merged:
            added = {name: line_change(line, {"increment": line["quantity"]}) for name, line in lines.items()}
            self.carts.change(user, {"update": {"lines": {"update": added}, "merged": {"add": [guest]}}}, idempotency_key=guest)

    def check_out(self, user: str, shown: dict[str, int], number: int | None = None) -> bool:
        """Orders the cart, unless it differs from the quantities that were `shown`. Returns whether these are ordered.

        Every tab and every retry computes the same order number. With the `number` of the page, a retry also recognizes a finished checkout."""
        cart = self.cart(user)
        number = number or cart.next_order
        checkouts = self._checkouts(user, number)
        if not checkouts:
            if not shown or shown != quantities(cart.lines) or number != cart.next_order:
                return False
            # The order is stored first, so a failure loses nothing: the next attempt finds the order and finishes it.
            checkouts = [Checkout(lines=cart.lines, context=cart.context)]
            self.orders.put(f"{user}/{number}", checkouts[0])
        for checkout in checkouts:
            self._finish(user, number, checkout)
        return any(quantities(checkout["lines"]) == shown for checkout in checkouts)

    def _finish(self, user: str, number: int, checkout: Checkout) -> None:
        """Removes the ordered items and records the order, in one change. Items that were added since the checkout's read stay."""

        def send(lines: MapChange, context: str | None) -> None:
            self.carts.change(user, {"update": {"lines": lines, "orders": {"add": [str(number)]}}}, context=context)

        ordered = quantities(checkout["lines"])
        try:
            send({"drop": list(ordered)}, checkout["context"])
        except AtollError as error:
            if error.code != "conflict":
                raise
            # The context is too old to tell the ordered items from later ones, so subtract them.
            cart = self.cart(user)
            rest = {name: line["quantity"] - ordered[name] for name, line in cart.lines.items() if name in ordered}
            kept = {name: line_change(cart.lines[name], {"set": count}) for name, count in rest.items() if count > 0}
            send({"drop": list(ordered), "update": kept}, cart.context)

    def order(self, user: str, number: int) -> dict[str, Line]:
        """The lines of an order. If concurrent checkouts saw different carts, it has the larger quantity of each line."""
        lines = [item for checkout in self._checkouts(user, number) for item in checkout["lines"].items()]
        return dict(sorted(lines, key=lambda item: item[1]["quantity"]))

    def _checkouts(self, user: str, number: int) -> list[Checkout]:
        """Concurrent checkouts are siblings of one order. So it is safe to miss one, and `notfound_ok` keeps the checkout available."""
        return [version.json() for version in self.orders.get(f"{user}/{number}", notfound_ok=True).siblings]


def line_change(line: Line, quantity: AnyChange) -> MapChange:
    """It repeats the attributes, because a line that another tab removes at the same time returns with only what this change wrote."""
    return {"update": {"product": {"set": line["product"]}, "options": {"set": line["options"]}, "quantity": quantity}}


def quantities(lines: dict[str, Line]) -> dict[str, int]:
    return {name: line["quantity"] for name, line in lines.items()}
