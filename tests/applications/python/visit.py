"""A customer's visit to the shop. `visit.py URL` visits a server. Without a URL, it tests the application as its developer would."""

import secrets
import sys

import freezegun
import httpx
from fastapi.testclient import TestClient


def visit(browser: httpx.Client) -> None:
    user = f"customer-{secrets.token_hex(8)}"
    assert browser.get("/cart").status_code == 401
    browser.post("/login", params={"user": user}).raise_for_status()
    for click in "first", "first", "second":
        browser.post("/items", params={"product": "lighthouse", "click_id": f"{user}-{click}"}).raise_for_status()
    cart = browser.get("/cart").json()
    assert cart["lines"] == {"lighthouse": 2}, cart
    assert [browser.post("/checkout", params={"etag": cart["etag"]}).json() for _ in range(2)] == [True, False]
    cart = browser.get("/cart").json()
    assert not cart.get("lines"), cart
    assert [order.split()[1:] for order in cart["orders"]] == [["2", "lighthouse"]], cart
    browser.post("/logout").raise_for_status()
    assert browser.get("/cart").status_code == 401


def visit_in_two_lifespans() -> None:
    from main import app

    with TestClient(app) as browser:
        visit(browser)
    with freezegun.freeze_time("2020-01-01"), TestClient(app) as browser:
        visit(browser)


if sys.argv[1:]:
    with httpx.Client(base_url=sys.argv[1], timeout=120, trust_env=False) as browser:
        visit(browser)
else:
    visit_in_two_lifespans()
