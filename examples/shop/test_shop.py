"""Customers use the shop as `run` opens it, on a real cluster."""

import contextlib
import dataclasses
import html
import json
import os
import re
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest
from atoll import AtollError, Client
from cluster import PATIENCE, Cluster, until
from store import Store, digest, guest_of

RUN = Path(__file__).with_name("run")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("shop")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def store(cluster):
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        yield Store(client)


def environment(cluster):
    settings = {"ATOLL_ENDPOINT": ",".join(cluster.endpoints), "ATOLL_TIMEOUT_MS": str(PATIENCE * 1000), "SHOP_PORT": "0", "SHOP_TIMEOUT": str(PATIENCE)}
    return os.environ | settings


def wait_for_the_bucket_of_sessions(cluster):
    until(lambda: all('"lww"' in httpx.get(f"{one}/v1/buckets/sessions", trust_env=False, timeout=PATIENCE).text for one in cluster.endpoints))


@pytest.fixture(scope="module")
def url(cluster):
    with subprocess.Popen(RUN, env=environment(cluster), stdout=subprocess.PIPE, text=True) as shop:
        try:
            url = shop.stdout.readline().split()[-1]
            wait_for_the_bucket_of_sessions(cluster)
            yield url
        finally:
            shop.terminate()


@pytest.fixture
def gunicorn_url(cluster):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [RUN, "gunicorn", "--preload", "--workers", "4", "--bind", f"fd://{listener.fileno()}", "--timeout", "0", "--no-control-socket"]
        with subprocess.Popen(command, env=environment(cluster), pass_fds=[listener.fileno()]) as shop:
            try:
                wait_for_the_bucket_of_sessions(cluster)
                yield f"http://127.0.0.1:{listener.getsockname()[1]}"
            finally:
                shop.terminate()


@pytest.fixture
def tab(url):
    with httpx.Client(base_url=url, follow_redirects=True, trust_env=False, timeout=3 * PATIENCE) as tab:
        yield tab


def form(tab, action, item=None):
    """The fields of the first form for this product or line that the page shows now."""
    bodies = re.findall(f'action="/{action}"(.*?)</form>', tab.get("/").text)
    forms = [{name: html.unescape(value) for name, value in re.findall(r'name="(\w+)" value="(.*?)"', body)} for body in bodies]
    return next(fields for fields in forms if fields.get("product", fields.get("line")) == item)


def press(tab, action, item=None, **entered):
    return tab.post(f"/{action}", data=form(tab, action, item) | entered).raise_for_status().text


def at_once(*calls):
    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(lambda call: call(), calls))


def cart(store, owner):
    return store.cart(owner).lines


def orders(store, user):
    return list(store.cart(user).orders.values())


@contextlib.contextmanager
def failing(bucket, method, is_applied):
    """The block must call this method, whose request or response is then lost."""
    real = getattr(bucket, method)

    def fail(*args, **options):
        if is_applied:
            real(*args, **options)
        raise ConnectionError

    with pytest.MonkeyPatch.context() as patch, pytest.raises(ConnectionError):
        patch.setattr(bucket, method, fail)
        yield


def test_adds_at_the_same_time_all_count_and_a_repetition_does_not(tab):
    tab.post("/login", data={"user": "alice"})
    forms = [form(tab, "add", "book") for _ in range(4)]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda fields: tab.post("/add", data=fields).raise_for_status(), forms))
    assert "4 × book" in tab.post("/add", data=forms[0]).text
    assert "It is empty" in press(tab, "remove", "book")


def test_each_option_has_a_line_with_plus_minus_and_a_quantity_box(tab, store):
    tab.post("/login", data={"user": "grace"})
    press(tab, "add", "pen", ink="blue")
    page = press(tab, "add", "pen", ink="black")
    plus = dict(re.findall(r'name="(\w+)" value="(.*?)"', re.findall('action="/add"(.*?)</form>', page)[-1]))
    assert "2 × pen, blue" in tab.post("/add", data=plus).text
    box = form(tab, "quantity", "pen:blue") | {"quantity": "5"}
    at_once(*[lambda: tab.post("/quantity", data=box).raise_for_status()] * 2)
    assert "4 × pen, blue" in press(tab, "minus", "pen:blue")
    press(tab, "minus", "pen:black")
    assert store.cart("grace").lines == {"pen:blue": 4}


def test_a_form_that_is_sent_again_with_another_option_adds_that_option(tab, store):
    tab.post("/login", data={"user": "olga"})
    fields = form(tab, "add", "pen")
    for ink in ("blue", "black", "black"):
        tab.post("/add", data=fields | {"ink": ink}).raise_for_status()
    assert cart(store, "olga") == {"pen:blue": 1, "pen:black": 1}


def test_a_full_cart_is_no_server_error(tab, store):
    tab.post("/login", data={"user": "paul"})
    store.carts.change("paul", {"update": {"orders": {"add": [f"{number} 1 pen" for number in range(10_000)]}}})
    response = tab.post("/add", data=form(tab, "add", "book"))
    assert (response.status_code, "is full" in response.text) == (409, True)


def test_a_stale_minus_does_not_hide_a_later_add(tab):
    tab.post("/login", data={"user": "heidi"})
    stale = []
    for _ in range(2):
        press(tab, "add", "book")
        stale.append(form(tab, "minus", "book"))
    press(tab, "checkout")
    assert all("It is empty" in tab.post("/minus", data=fields).text for fields in stale)
    assert "1 × book" in press(tab, "add", "book")
    assert "1 × book" in tab.post("/minus", data=stale[0]).text


def test_a_guest_cart_is_merged_once(tab, store):
    store.add("ivan", "book", "earlier")
    press(tab, "add", "book")
    assert "Log in to check out" in press(tab, "add", "plant")
    guest = guest_of(tab.cookies["shop_session"])
    assert store.carts.get(guest).version.expires_at
    at_once(lambda: tab.post("/login", data={"user": "ivan"}).raise_for_status(), lambda: store.merge(guest, "ivan"))
    assert "Thank you" in press(tab, "checkout")
    store.merge(guest, "ivan")
    assert (cart(store, "ivan"), orders(store, "ivan")) == ({}, [{"book": 2, "plant": 1}])


def test_a_repeated_login_adds_what_the_guest_has_added_since(tab, store):
    press(tab, "add", "book")
    session = tab.cookies["shop_session"]
    # The response to this login is lost, so the browser keeps the guest's cookie.
    store.merge(guest_of(session), "rita")
    for product in ("book", "pen"):
        press(tab, "add", product)
    tab.post("/login", data={"user": "rita"}).raise_for_status()
    store.merge(guest_of(session), "rita")
    assert cart(store, "rita") == {"book": 2, "pen": 1}


def test_a_login_that_meets_another_with_different_lines_keeps_the_guest_cart(tab, store):
    press(tab, "add", "book")
    guest = guest_of(tab.cookies["shop_session"])
    # The other login has used the idempotency key, but this one does not read its count.
    store.carts.change("sam", {"update": {"lines": {"update": {"plant": {"increment": 1}}}}}, idempotency_key=f"{guest}-0")
    assert tab.post("/login", data={"user": "sam"}).status_code == 422
    assert "1 × book" in tab.get("/").text
    assert cart(store, "sam") == {"plant": 1}


def test_only_what_was_shown_is_ordered_and_only_once(tab, store):
    tab.post("/login", data={"user": "bob"})
    press(tab, "add", "book")
    stale = form(tab, "checkout")
    press(tab, "add", "pen")
    assert tab.post("/checkout", data=stale).status_code == 409
    fresh = form(tab, "checkout")
    assert at_once(*[lambda: tab.post("/checkout", data=fresh).status_code] * 2) == [200, 200]
    for product in ("book", "pen"):
        press(tab, "add", product)
    assert tab.post("/checkout", data=fresh).status_code == 200
    assert orders(store, "bob") == [{"book": 1, "pen": 1}]
    press(tab, "checkout")
    assert orders(store, "bob") == [{"book": 1, "pen": 1}] * 2


@pytest.mark.parametrize("is_applied", [False, True])
def test_a_checkout_that_is_retried_after_a_failure_orders_once(store, is_applied):
    user = f"retry{is_applied}"
    store.add(user, "book", "click")
    order = store.cart(user).order_id
    with failing(store.carts, "change", is_applied):
        store.check_out(user, {"book": 1}, order)
    assert store.check_out(user, {"book": 1}, order)
    assert (cart(store, user), orders(store, user)) == ({}, [{"book": 1}])


def test_a_failed_checkout_leaves_nothing_that_blocks_the_next(store):
    store.add("judy", "book", "first")
    with failing(store.carts, "change", is_applied=False):
        store.check_out("judy", {"book": 1})
    store.add("judy", "pen", "second")
    assert store.check_out("judy", {"book": 1, "pen": 1})
    assert (cart(store, "judy"), orders(store, "judy")) == ({}, [{"book": 1, "pen": 1}])


def test_a_cart_that_starts_again_does_not_repeat_an_order_id(store):
    ids = set()
    for click in range(3):
        store.add("kim", "book", str(click))
        assert store.check_out("kim", {"book": 1})
        ids |= store.cart("kim").orders.keys()
        store.carts.delete("kim")
    assert len(ids) == 3


def test_a_form_does_not_order_another_cart_with_the_same_etag(store):
    store.add("twin", "book", "click")
    own = store.cart("twin")
    # Carts from before Atoll 0.10.0 can share an ETag.
    other = dataclasses.replace(own, owner="other")
    assert other.order_id != own.order_id
    assert not store.check_out("twin", other.lines, other.order_id)
    assert store.check_out("twin", own.lines, own.order_id)


def test_an_order_that_is_stored_under_an_etag_keeps_its_id(store):
    store.carts.change("nina", {"update": {"orders": {"add": ["57b40a68f92c7e6f 1 book"]}}})
    store.add("nina", "book", "later")
    assert store.check_out("nina", {"book": 1}, "57b40a68f92c7e6f")
    assert store.cart("nina").orders == {"57b40a68f92c7e6f": {"book": 1}}


def check_out_after(read, store, user, order):
    """A checkout that others have overtaken since its first read."""
    reads, real = [read], store.cart
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store, "cart", lambda owner: reads.pop() if reads else real(owner))
        return store.check_out(user, read.lines, order)


def test_an_add_during_a_checkout_shows_the_cart_again(store):
    store.add("carol", "book", "first")
    read = store.cart("carol")
    store.add("carol", "book", "later")
    assert not check_out_after(read, store, "carol", read.order_id)
    assert (cart(store, "carol"), orders(store, "carol")) == ({"book": 2}, [])


def test_a_checkout_that_another_overtakes_orders_nothing_twice(store):
    store.add("leo", "book", "first")
    read = store.cart("leo")
    store.add("leo", "pen", "later")
    assert store.check_out("leo", {"book": 1, "pen": 1})
    is_ordered = check_out_after(read, store, "leo", read.order_id)
    assert (is_ordered, orders(store, "leo")) == (False, [{"book": 1, "pen": 1}])


@pytest.mark.parametrize("has_id", [False, True])
def test_the_slower_half_of_a_double_click_succeeds(store, has_id):
    user = f"double{has_id}"
    store.add(user, "book", "click")
    read = store.cart(user)
    assert store.check_out(user, read.lines, read.order_id)
    assert check_out_after(read, store, user, read.order_id if has_id else None)
    assert (cart(store, user), orders(store, user)) == ({}, [{"book": 1}])


def test_a_checkout_gives_up_if_its_reads_stay_stale(store, monkeypatch):
    store.add("mia", "book", "first")
    read = store.cart("mia")
    store.add("mia", "book", "later")
    monkeypatch.setattr(store, "cart", lambda _: read)
    with pytest.raises(AtollError, match="precondition_failed"):
        store.check_out("mia", read.lines, read.order_id)


def test_a_session_slides_and_ends_with_the_logout(tab, store):
    tab.post("/login", data={"user": "dave"})
    session = tab.cookies["shop_session"]
    store.sessions.touch(digest(session), ttl=900)
    before = store.sessions.get(digest(session)).expires_at
    tab.get("/")
    assert (store.sessions.get(digest(session)).expires_at - before).total_seconds() > 800
    assert "Log in" in press(tab, "logout")
    assert store.user_of(session) is None


@pytest.mark.parametrize("second", ["peggy", "quentin"])
def test_a_new_login_ends_the_earlier_session(tab, store, second):
    tab.post("/login", data={"user": "peggy"})
    earlier = tab.cookies["shop_session"]
    tab.post("/login", data={"user": second})
    assert store.user_of(earlier) is None
    assert store.user_of(tab.cookies["shop_session"]) == second


@pytest.mark.parametrize(("user", "line", "quantity"), [("yachtsman", "yacht:<b>", 1), ("debtor", "pen", -2)])
def test_a_line_that_is_not_for_sale_can_only_be_removed(tab, store, user, line, quantity):
    tab.post("/login", data={"user": user})
    press(tab, "add", "book")
    store.carts.change(user, {"update": {"lines": {"update": {line: {"increment": quantity}}}}})
    page = tab.get("/").raise_for_status().text
    assert f"{html.escape(line)} is not available" in page
    assert "/checkout" not in page
    assert tab.post("/checkout", data={"shown": json.dumps(cart(store, user))}).status_code == 400
    press(tab, "remove", line)
    press(tab, "checkout")
    assert orders(store, user) == [{"book": 1}]


def test_a_line_with_the_quantity_0_is_neither_shown_nor_ordered(tab, store):
    tab.post("/login", data={"user": "tina"})
    press(tab, "add", "plant")
    store.carts.change("tina", {"update": {"lines": {"update": {"plant": {"set": 0}}}}})
    assert "It is empty" in tab.get("/").text
    assert "× plant" not in press(tab, "add", "book")
    press(tab, "checkout")
    assert orders(store, "tina") == [{"book": 1}]
    assert cart(store, "tina") == {}


def test_no_key_contains_a_session_id(tab, store):
    press(tab, "add", "book")
    guest = tab.cookies["shop_session"]
    tab.post("/login", data={"user": "tina"})
    session = tab.cookies["shop_session"]
    keys = [*store.sessions.list(), *store.carts.list()]
    assert {digest(session), guest_of(guest)} <= set(keys)
    assert not [key for key in keys if guest in key or session in key]
    assert store.user_of(digest(session)) is None


def test_bad_forms_are_refused(tab):
    assert tab.post("/login", data={"user": "<b>"}).status_code == 400
    tab.post("/login", data={"user": "erin"})
    for action, fields in [
        ("add", {}),
        ("add", {"product": "yacht", "request": "1"}),
        ("add", {"product": "pen", "ink": "gold", "request": "1"}),
        ("quantity", {"line": "pen", "quantity": "-1", "context": "x"}),
        ("remove", {"line": "pen", "context": "x"}),
        ("checkout", {"shown": "{"}),
        ("checkout", {"shown": "[1]"}),
    ]:
        assert tab.post(f"/{action}", data=fields).status_code == 400


def test_under_gunicorn_no_user_sees_the_session_of_another(gunicorn_url):
    def names_shown_to(user):
        with httpx.Client(base_url=gunicorn_url, trust_env=False, timeout=3 * PATIENCE) as tab:
            tab.post("/login", data={"user": user})
            return {"".join(re.findall("<b>(.*?)</b>", tab.get("/").text)) for _ in range(25)}

    users = [f"user{n}" for n in range(8)]
    with ThreadPoolExecutor(len(users)) as pool:
        assert list(pool.map(names_shown_to, users)) == [{user} for user in users]


def test_the_shop_goes_on_while_a_host_is_killed(tab, cluster, store):
    tab.post("/login", data={"user": "frank"})
    press(tab, "add", "coffee")
    for process in json.loads(cluster.atoll("dev", "list", "--json"))["processes"]:
        if process["host"] == 1:
            os.kill(process["pid"], signal.SIGKILL)
    for count in range(2, 6):
        assert f"{count} × coffee" in press(tab, "add", "coffee")
    assert "Thank you" in press(tab, "checkout")
    assert "It is empty" in tab.get("/").text
    assert orders(store, "frank") == [{"coffee": 5}]
    assert "Log in" in press(tab, "logout")
