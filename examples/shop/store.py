"""All that the shop keeps in Atoll: sessions, carts and orders. docs/carts.md explains the recipes.

A cart is one map:

    {"lines": {"book:hardcover": 2}, "merged": ["guest-7f3a"], "orders": ["9c1d03e6b7a2485f60de41c8a93b7f25 3 pen:blue"]}

A line is named after its product and options. A member of `orders` has an order ID, a quantity and a line.
"""

import hashlib
import secrets
from dataclasses import dataclass

from atoll import AtollError, Client, MapChange

# A session ends after this many seconds without a request.
SESSION_SECONDS = 1800
# The cart of a guest expires this many seconds after its last change.
GUEST_CART_SECONDS = 7 * 24 * 3600
# The owner of a cart is a user, or this prefix with a random ID.
GUEST = "guest-"
# A read can miss the write that made a checkout fail, so one restart may not be enough.
CHECKOUT_RESTARTS = 3


@dataclass(frozen=True)
class Cart:
    owner: str
    lines: dict[str, int]
    merged: list[str]
    orders: dict[str, dict[str, int]]
    context: str | None
    etag: str | None

    @property
    def order_id(self) -> str:
        """The ID that a checkout of this version of the cart gets. It includes the owner, because ETags repeat across keys."""
        return hashlib.sha256(f"{self.owner} {self.etag}".encode()).hexdigest()[:32]


class Store:
    def __init__(self, client: Client) -> None:
        self.sessions = client.bucket("sessions")  # A `lww` bucket: see `run`.
        self.carts = client.bucket("shop-carts")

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
        return Cart(owner, cart.get("lines", {}), cart.get("merged", []), parse_orders(cart.get("orders", [])), read.context, read.etag)

    def add(self, owner: str, line: str, request: str) -> None:
        """Concurrent adds all count. A repetition of one `request` counts once."""
        self._change_lines(owner, {"update": {line: {"increment": 1}}}, request=request)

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
        """Adds a guest cart to the user's cart, once. `merged` stops a later retry, and the idempotency key a concurrent one."""
        lines = self.cart(guest).lines
        if lines and guest not in self.cart(user).merged:
            added: MapChange = {"update": {line: {"increment": quantity} for line, quantity in lines.items()}}
            self.carts.change(user, {"update": {"lines": added, "merged": {"add": [guest]}}}, idempotency_key=guest)

    def check_out(self, user: str, shown: dict[str, int], order: str | None = None, restarts: int = CHECKOUT_RESTARTS) -> bool:
        """Orders the cart, unless it differs from the quantities that were `shown`. Returns whether these are ordered.

        With the page's `order_id` as `order`, a retry recognizes a finished checkout, and the form of another cart is refused."""
        cart = self.cart(user)
        if order in cart.orders:
            return shown == cart.orders[order]
        if not shown or shown != cart.lines or order not in (None, cart.order_id):
            return False
        # One change, so an item is never both in the cart and in an order, or in neither.
        members = [f"{cart.order_id} {quantity} {line}" for line, quantity in shown.items()]
        move: MapChange = {"update": {"lines": {"drop": list(shown)}, "orders": {"add": members}}}
        try:
            self.carts.change(user, move, context=cart.context, if_match=cart.etag, idempotency_key=f"checkout-{cart.order_id}")
        except AtollError as error:
            if error.code != "precondition_failed" or not restarts:
                raise
            # The cart has changed since the read. After a double click, it has this order.
            return self.check_out(user, shown, cart.order_id, restarts - 1)
        return True


def parse_orders(members: list[str]) -> dict[str, dict[str, int]]:
    orders: dict[str, dict[str, int]] = {}
    for member in members:
        order, quantity, line = member.split(" ", 2)
        orders.setdefault(order, {})[line] = int(quantity)
    return orders
