"""The web application of the shop, for any WSGI server. It keeps nothing itself, so any number of workers can run it."""

import contextlib
import json
import logging
import os
import re
import secrets
from dataclasses import dataclass
from http import HTTPStatus
from socketserver import ThreadingMixIn
from urllib.parse import parse_qsl
from wsgiref.simple_server import WSGIServer, make_server
from wsgiref.types import StartResponse, WSGIEnvironment

import page
from atoll import AtollError, Client
from store import Store, guest_of

FORM_BYTES_MAX = 16384

log = logging.getLogger("shop")

# With all routers named, the client goes on to the next if one fails. Each forked worker opens its own connections.
store = Store(Client(os.environ["ATOLL_ENDPOINT"].split(","), timeout=float(os.environ.get("SHOP_TIMEOUT", "5"))))

# So a wrong address shows in the log at the start, and not at the first customer.
try:
    store.check_connection()
except AtollError as error:
    log.warning("Atoll cannot be read: %s", error)


@dataclass(frozen=True)
class Response:
    status: int
    html: str = ""
    new_session: str = ""


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    try:
        response = respond(environ)
    except AtollError as error:
        log.error("%s", error)
        response = Response(503, page.message("That may not have worked. Reload this page to try again."))
    headers = [("Content-Type", "text/html; charset=utf-8"), ("Cache-Control", "no-store")]
    if response.status == 303:
        headers.append(("Location", "/"))
    if response.new_session:
        headers.append(("Set-Cookie", f"shop_session={response.new_session}; HttpOnly; SameSite=Lax"))
    start_response(f"{response.status} {HTTPStatus(response.status).phrase}", headers)
    return [response.html.encode()]


def respond(environ: WSGIEnvironment) -> Response:
    cookie = re.search(r"(?:^|; )shop_session=([0-9a-f]{32})", environ.get("HTTP_COOKIE", ""))
    session = cookie[1] if cookie else ""
    if environ["REQUEST_METHOD"] == "POST":
        try:
            return act(environ["PATH_INFO"], read_form(environ), session)
        except KeyError, ValueError:
            return Response(400, page.message("This form is not valid."))
        except AtollError as error:
            # A reload cures none of these.
            if error.status == 413:
                return Response(409, page.message("Your cart is full."))
            if error.status not in (400, 409, 422):
                raise
            return Response(error.status, page.message("This page is out of date. Please look at your cart again."))
    if environ["PATH_INFO"] != "/":
        return Response(404, page.message("There is no such page."))
    # A cookie without a session identifies a guest.
    new_session = "" if session else secrets.token_hex(16)
    user = store.user_of(session) if session else None
    return Response(200, page.shop(user, store.cart(user or guest_of(session or new_session))), new_session)


def read_form(environ: WSGIEnvironment) -> dict[str, str]:
    length = int(environ.get("CONTENT_LENGTH") or 0)
    if not 0 <= length <= FORM_BYTES_MAX:
        raise ValueError("the form is too long")
    return dict(parse_qsl(environ["wsgi.input"].read(length).decode()))


def act(path: str, form: dict[str, str], session: str) -> Response:
    if path == "/login":
        if not re.fullmatch("[A-Za-z0-9]{1,32}", form["user"]):
            raise ValueError("no name")
        # A real shop checks a password here. The merge comes first: if it fails, the browser still has the guest's cookie for a retry.
        if session:
            store.merge(guest_of(session), form["user"])
            # The new cookie replaces this one, so no logout could end its session later.
            store.log_out(session)
        return Response(303, new_session=store.log_in(form["user"]))
    if not session:
        return Response(303)
    user = store.user_of(session)
    owner = user or guest_of(session)
    match path:
        case "/add" if form["product"] in page.PRODUCTS:
            store.add(owner, line_of(form), form["request"])
        case "/quantity" | "/minus" if 0 <= int(form["quantity"]) <= page.QUANTITY_MAX:
            store.set_quantity(owner, form["line"], int(form["quantity"]), form["context"])
        case "/remove":
            store.remove(owner, form["line"], form.get("context"))
        case "/checkout" if user:
            if store.check_out(user, shown_items(form), form.get("order")):
                return Response(200, page.message("Thank you. Your order is placed."))
            return Response(409, page.message("Your cart has changed, or some of it is already ordered. Please look at it again."))
        case "/checkout":
            return Response(403, page.message("Please log in to check out."))
        case "/logout":
            store.log_out(session)
        case _:
            raise ValueError("no such action")
    return Response(303)


def shown_items(form: dict[str, str]) -> dict[str, int]:
    shown = json.loads(form["shown"])
    if not isinstance(shown, dict) or not page.is_for_sale(shown):
        raise ValueError("not for sale")
    return shown


def line_of(form: dict[str, str]) -> str:
    offered = page.OPTIONS.get(form["product"], {})
    chosen = {option: form[option] for option in offered if option in form}
    if any(value not in offered[option] for option, value in chosen.items()):
        raise ValueError("no such option")
    return ":".join([form["product"], *chosen.values()])


class DevelopmentServer(ThreadingMixIn, WSGIServer):
    daemon_threads = True


if __name__ == "__main__":
    with make_server("127.0.0.1", int(os.environ.get("SHOP_PORT", "8000")), app, DevelopmentServer) as server, contextlib.suppress(KeyboardInterrupt):
        print(f"The shop is open: http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
