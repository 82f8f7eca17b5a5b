"""All that the shop keeps in Atoll: sessions, carts and orders. docs/carts.md explains the recipes.

A cart is one map:

    {"lines": {"book:hardcover": 2}, "guests": {"guest-7f3a": {"book:hardcover": 1}}, "orders": ["9c1d03e6b7a2485f60de41c8a93b7f25 3 pen:blue"]}

A line is named after its product and options. `guests` counts what was merged from each guest cart.
A member of `orders` has an order ID, a quantity and a line.
"""

import hashlib
import secrets
from collections import Counter
from dataclasses import dataclass

from atoll import AtollError, Client, GetResult, MapChange

# A session ends after this many seconds without a request.
SESSION_SECONDS = 1800
# The cart of a guest expires this many seconds after its last change.
GUEST_CART_SECONDS = 7 * 24 * 3600
# The owner of a cart is a user, or this prefix with the hash of a cookie.
GUEST = "guest-"
# A read can miss the write that made a checkout fail, so one restart may not be enough.
CHECKOUT_RESTARTS = 3


@dataclass(frozen=True)
class Cart:
    owner: str
    lines: dict[str, int]
    guests: dict[str, dict[str, int]]
    orders: dict[str, dict[str, int]]
    read: GetResult

    @property
    def items(self) -> dict[str, int]:
        """The lines to show and to order. Another program can leave a line with the quantity 0."""
        return {line: quantity for line, quantity in self.lines.items() if quantity != 0}

    @property
    def order_id(self) -> str:
        """The ID that a checkout of this version of the cart gets. It includes the owner, because carts from before Atoll 0.10.0 can share an ETag."""
        return digest(f"{self.owner} {self.read.etag}")[:32]


class Store:
    def __init__(self, client: Client) -> None:
        self.sessions = client.bucket("sessions")  # A `lww` bucket: see `run`.
        self.carts = client.bucket("shop-carts")

    def check_connection(self) -> None:
        """Raises `AtollError` if the cluster cannot be read."""
        self.sessions.get("connection-check")

    def log_in(self, user: str) -> str:
        session = secrets.token_hex(16)
        self.sessions.put(digest(session), user, ttl=SESSION_SECONDS)
        return session

    def user_of(self, session: str) -> str | None:
        """Also extends the session. A touch never undoes a logout, as writing the value again could."""
        read = self.sessions.touch_and_get(digest(session), ttl=SESSION_SECONDS)
        return read.text if read else None

    def log_out(self, session: str) -> None:
        self.sessions.delete(digest(session))

    def cart(self, owner: str) -> Cart:
        # `notfound_ok` lets a new customer shop during a network partition. A guest cart is merged only once, so it must not be missed.
        read = self.carts.get(owner, notfound_ok=not owner.startswith(GUEST))
        cart = read.json(default={})
        return Cart(owner, cart.get("lines", {}), cart.get("guests", {}), parse_orders(cart.get("orders", [])), read)

    def add(self, owner: str, line: str, request: str) -> None:
        """Concurrent adds all count. A repetition of one `request` counts once.

        The idempotency key includes the line, because a customer can go back and send the same form with another option."""
        self._change_lines(owner, {"update": {line: {"increment": 1}}}, request=digest(f"{request} {line}"))

    def set_quantity(self, owner: str, name: str, quantity: int, context: str | None) -> None:
        """The quantity box, and minus: a decrement from a stale tab could leave -1, which would hide the next add.

        `context` is that of the page, so an add that the page did not show is counted on top. A line that is gone stays gone."""
        if quantity < 1:
            self.remove(owner, name, context)
        elif name in self.cart(owner).lines:
            self._change_lines(owner, {"update": {name: {"set": quantity}}}, context)

    def remove(self, owner: str, name: str, context: str | None) -> None:
        """Removes what the page with this `context` showed of the line."""
        self._change_lines(owner, {"drop": [name]}, context)

    def _change_lines(self, owner: str, lines: MapChange, context: str | None = None, request: str | None = None) -> None:
        ttl = GUEST_CART_SECONDS if owner.startswith(GUEST) else None
        self.carts.change(owner, {"update": {"lines": lines}}, context=context, ttl=ttl, idempotency_key=request)

    def merge(self, guest: str, user: str) -> None:
        """Adds each item of a guest cart to the user's cart, once. If the response to a login is lost, the guest can add more before the next.

        `guests` stops a later retry, and the idempotency key a concurrent one."""
        lines = Counter(self.cart(guest).lines)
        merged = Counter(self.cart(user).guests.get(guest, {}))
        if new := lines - merged:
            added: MapChange = {"update": {line: {"increment": quantity} for line, quantity in new.items()}}
            change: MapChange = {"update": {"lines": added, "guests": {"update": {guest: added}}}}
            self.carts.change(user, change, idempotency_key=f"{guest}-{merged.total()}")

    def check_out(self, user: str, shown: dict[str, int], order: str | None = None, restarts: int = CHECKOUT_RESTARTS) -> bool:
        """Orders the cart, unless it differs from the quantities that were `shown`. Returns whether these are ordered.

        With the page's `order_id` as `order`, a retry recognizes a finished checkout, and the form of another cart is refused."""
        cart = self.cart(user)
        if order in cart.orders:
            return shown == cart.orders[order]
        if not shown or shown != cart.items or order not in (None, cart.order_id):
            return False
        # One change, so an item is never both in the cart and in an order, or in neither.
        members = [f"{cart.order_id} {quantity} {line}" for line, quantity in shown.items()]
        move: MapChange = {"update": {"lines": {"drop": list(cart.lines)}, "orders": {"add": members}}}
        try:
            self.carts.change(user, move, context=cart.read, if_match=cart.read, idempotency_key=f"checkout-{cart.order_id}")
        except AtollError as error:
            has_lost = error.code in ("precondition_failed", "conflict")
            if not restarts or not (has_lost or error.outcome == "unknown"):
                raise
            # This request or the other one of a double click may have placed the order.
            return self.check_out(user, shown, cart.order_id, restarts - 1)
        return True


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def guest_of(session: str) -> str:
    """The owner of a guest's cart. No key contains a session ID, because keys appear in URLs, and so in logs and error reports."""
    return GUEST + digest(session)


def parse_orders(members: list[str]) -> dict[str, dict[str, int]]:
    orders: dict[str, dict[str, int]] = {}
    for member in members:
        order, quantity, line = member.split(" ", 2)
        orders.setdefault(order, {})[line] = int(quantity)
    return orders
