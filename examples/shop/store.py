"""All that the shop keeps in Atoll: sessions, carts and orders."""

import hashlib
import secrets

from atoll import Client, GetResult

# A session ends after this many seconds without a request.
SESSION_SECONDS = 1800

Items = dict[str, int]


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

    def cart(self, user: str) -> Items:
        return items_of(self.carts.get(user))

    def add(self, user: str, product: str, request: str) -> None:
        """Adds at the same time all count. A repetition of one `request` counts once."""
        self.carts.change(user, {"update": {product: {"increment": 1}}}, idempotency_key=request)

    def remove(self, user: str, product: str) -> None:
        self.carts.change(user, {"drop": [product]})

    def check_out(self, user: str, shown: Items) -> bool:
        """Orders the cart, unless it differs from what the customer was shown."""
        read = self.carts.get(user)
        if not shown or items_of(read) != shown:
            return False
        # The order comes first, so a failure loses nothing. It is named after the read, so a repetition writes the same order.
        name = hashlib.sha256(str(read.context).encode()).hexdigest()[:16]
        self.orders.change(f"{user}/{name}", {"set": shown})
        # This takes only what the read has shown. What another tab has added since then stays.
        self.carts.delete(user, context=read.context)
        return True


def items_of(read: GetResult) -> Items:
    return {product: count for product, count in read.json(default={}).items() if count > 0}
