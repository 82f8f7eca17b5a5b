"""Customers use the shop as `run` opens it, on a real cluster."""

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
from atoll import Client
from cluster import PATIENCE, Cluster, until
from store import Store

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


def form(tab, action, product=None):
    """The fields of a form that the page shows now."""
    bodies = re.findall(f'action="/{action}"(.*?)</form>', tab.get("/").text)
    forms = [{name: html.unescape(value) for name, value in re.findall('name="(.*?)" value="(.*?)"', body)} for body in bodies]
    return next(fields for fields in forms if fields.get("product") == product)


def press(tab, action, product=None):
    return tab.post(f"/{action}", data=form(tab, action, product)).raise_for_status().text


def orders(store, user):
    return [store.orders.get(key).json() for key in store.orders.list(f"{user}/")]


def test_adds_at_the_same_time_all_count_and_a_repetition_does_not(tab):
    tab.post("/login", data={"user": "alice"})
    forms = [form(tab, "add", "book") for _ in range(4)]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda fields: tab.post("/add", data=fields).raise_for_status(), forms))
    assert "4 × book" in tab.post("/add", data=forms[0]).text
    assert "It is empty" in press(tab, "remove", "book")


def test_only_what_was_shown_is_ordered_and_only_once(tab, store):
    tab.post("/login", data={"user": "bob"})
    press(tab, "add", "book")
    stale = form(tab, "checkout")
    press(tab, "add", "pen")
    assert tab.post("/checkout", data=stale).status_code == 409
    fresh = form(tab, "checkout")
    assert [tab.post("/checkout", data=fresh).status_code for _ in range(2)] == [200, 409]
    assert orders(store, "bob") == [{"book": 1, "pen": 1}]


def test_what_is_added_during_a_checkout_stays(store, monkeypatch):
    store.add("carol", "book", "first")
    monkeypatch.setattr(store.orders, "change", lambda *_: store.add("carol", "book", "second"))
    assert store.check_out("carol", {"book": 1})
    assert store.cart("carol") == {"book": 1}


def test_a_session_slides_and_ends_with_the_logout(tab, store):
    tab.post("/login", data={"user": "dave"})
    session = tab.cookies["shop_session"]
    store.sessions.touch(session, ttl=900)
    before = store.sessions.get(session).expires_at
    tab.get("/")
    assert (store.sessions.get(session).expires_at - before).total_seconds() > 800
    assert "Log in" in press(tab, "logout")
    assert store.user_of(session) is None


def test_bad_forms_are_refused(tab):
    assert tab.post("/login", data={"user": "<b>"}).status_code == 400
    tab.post("/login", data={"user": "erin"})
    for action, fields in [("add", {}), ("add", {"product": "yacht", "request": "1"}), ("checkout", {"shown": "{"})]:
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
