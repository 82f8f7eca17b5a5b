"""The HTML of the shop."""

import json
import secrets
from html import escape
from pathlib import Path
from string import Template

from store import Cart

# Prices in whole dollars. page.html has a picture for each name.
PRODUCTS = {"book": 24, "coffee": 9, "pen": 15, "plant": 12}
OPTIONS = {"book": {"cover": ["paperback", "hardcover"]}, "coffee": {"grind": ["beans", "ground"]}, "pen": {"ink": ["blue", "black"]}}
QUANTITY_MAX = 9999
FRAME = Template(Path(__file__).with_name("page.html").read_text(encoding="utf-8"))


def button(label: str, action: str, inputs: str = "", /, **fields: str) -> str:
    hidden = "".join(f'<input type="hidden" name="{name}" value="{escape(value)}">' for name, value in fields.items())
    return f'<form method="post" action="/{action}" class="{action}">{hidden}{inputs}<button>{label}</button></form>'


def picture(product: str) -> str:
    return f'<svg viewBox="0 0 24 24" aria-hidden="true"><use href="#{product}"/></svg>'


def message(text: str) -> str:
    return FRAME.substitute(account="", main=f'<section><p>{escape(text)}</p><a href="/">Back to the shop</a></section>')


def shop(user: str | None, cart: Cart) -> str:
    shelf = "".join(f"<article>{picture(name)}<h2>{name}</h2><p>${price}</p>{add_button(name)}</article>" for name, price in PRODUCTS.items())
    main = f'<div class="shelf">{shelf}</div><section><h2>{"Your cart" if user else "Guest cart"}</h2>{contents(user, cart)}</section>'
    name = '<input name="user" required maxlength="32" pattern="[A-Za-z0-9]+" title="ASCII letters and digits" placeholder="Your name" aria-label="Your name">'
    account = f"<b>{escape(user)}</b>{button('Log out', 'logout')}" if user else button("Log in", "login", name)
    return FRAME.substitute(account=account, main=main)


def add_button(product: str) -> str:
    selects = "".join(
        f'<select name="{option}" aria-label="{option}">{"".join(f"<option>{value}</option>" for value in values)}</select>'
        for option, values in OPTIONS.get(product, {}).items()
    )
    return button("Add to cart", "add", selects, product=product, request=secrets.token_hex(16))


def contents(user: str | None, cart: Cart) -> str:
    if not cart.items:
        return "<p>It is empty.</p>"
    rows = "".join(row(name, count, cart.read.context or "") for name, count in cart.items.items())
    if not is_for_sale(cart.items):
        return f"<ul>{rows}</ul><p>To check out, remove what is not available.</p>"
    total = sum(cost(name, count) for name, count in cart.items.items())
    checkout = button(f"Check out for ${total}", "checkout", shown=json.dumps(cart.items), order=cart.order_id)
    return f"<ul>{rows}</ul>{checkout if user else '<p>Log in to check out.</p>'}"


def is_for_sale(items: dict[str, int]) -> bool:
    """A cart can outlive a product, and other programs can write to it."""
    return all(name.partition(":")[0] in PRODUCTS and isinstance(count, int) and count > 0 for name, count in items.items())


def row(name: str, count: int, context: str) -> str:
    remove = button("Remove", "remove", line=name, context=context)
    if not is_for_sale({name: count}):
        return f"<li><span>{escape(name)} is not available</span>{remove}</li>"
    product, *values = name.split(":")
    options = dict(zip(OPTIONS.get(product, {}), values, strict=False))
    box = f'<input type="number" name="quantity" value="{count}" min="0" max="{QUANTITY_MAX}" required aria-label="Quantity">'
    controls = (
        button("−", "minus", line=name, context=context, quantity=str(count - 1)),
        button("Set", "quantity", box, line=name, context=context),
        button("+", "add", product=product, request=secrets.token_hex(16), **options),
        remove,
    )
    title = escape(", ".join([product, *values]))
    return f"<li><span>{count} × {title}</span>${cost(name, count)}{''.join(controls)}</li>"


def cost(name: str, count: int) -> int:
    return count * PRODUCTS[name.partition(":")[0]]
