"""The shop of the Java client's README, with Spring Security, on Spring Boot 3 and 4."""

import base64
import contextlib
import copy
import hashlib
import itertools
import json
import os
import random
import re
import subprocess
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote, urlencode

import pytest

from tests.java.cluster import start
from tests.java.projects import JVM_OPTIONS, block
from tests.support.harness import eventually
from tests.support.http import Client

pytestmark = [pytest.mark.java, pytest.mark.needs("javac", "mvn")]
# For the tests that allow no error, even if the machine stalls.
PATIENT = "--atoll.timeout=30s"
# With the README's strict quorums, a session fails while two of its replicas are down.
SLOPPY_SESSIONS = "bucket set sessions --pr 0 --pw 0"
SERIALIZED_TEXT = "rO0ABXQABWFsaWNl"


def new_key(cluster):
    return cluster.atoll("keys new shop --scope read,write,delete --bucket sessions --bucket carts --bucket order-history --bucket recent-sales").strip()


@contextlib.contextmanager
def shop(jar, cluster, *options, key=None):
    """Yields the address of the shop, or None if it refuses to start."""
    (cluster.folder / "application.properties").write_text(cluster.localize(block("properties", "atoll.endpoints")))
    command = ["java", *JVM_OPTIONS, "-jar", jar, "--server.address=127.0.0.1", "--server.port=0", *options]
    environment = os.environ | {"ATOLL_API_KEY": key or new_key(cluster)}
    with (cluster.folder / "shop.log").open("w") as log, subprocess.Popen(command, cwd=cluster.folder, env=environment, stdout=log, stderr=log) as process:
        try:
            eventually("the shop starts", lambda: process.poll() is not None or "Started Shop" in log_of(cluster), 300)
            port = re.search(r"Tomcat started on port (\d+)", log_of(cluster))
            yield port and f"127.0.0.1:{port[1]}"
        finally:
            process.kill()
            print(*re.findall(r".*(?:Exception: |WARN).*", log_of(cluster))[:10], sep="\n")


def log_of(cluster):
    return (cluster.folder / "shop.log").read_text()


class Browser:
    def __init__(self, address, user="alice"):
        assert address, "the shop has not started"
        self.address = address
        self.user = user
        self.cookie = ""
        self.token = ""

    def send(self, method, path, body=None):
        with Client(self.address, 120) as client:
            response = client.request(method, path, body, cookie=self.cookie, accept="text/html,*/*;q=0.8", content_type="application/x-www-form-urlencoded")
        self.cookie = response.headers.get("set-cookie", self.cookie).split(";")[0]
        if token := re.search(r'name="_csrf"[^>]* value="(.*?)"', response.text):
            self.token = token[1]
        return response

    def get(self, path):
        return self.send("GET", path)

    def post(self, path, **form):
        return self.send("POST", path, urlencode({**form, "_csrf": self.token}))

    def log_in(self):
        assert self.get("/login").status == 200
        assert self.post("/login", username=self.user, password="password").status == 302
        # This form has the new CSRF token.
        assert self.get("/logout").status == 200
        return self

    def session_path(self):
        return "/v1/kv/sessions/" + base64.b64decode(self.cookie.split("=", 1)[1]).decode()

    def stored_session(self, cluster):
        return cluster.get(self.session_path())


def test_logins_and_logouts_beside_parallel_requests(shop_jar, cluster, seed, rounds=200):
    delays = random.Random(seed)
    ended = []

    def post_beside_requests(browser, path, **form):
        """Returns how many of the parallel requests were logged in, and were still running after the post."""
        assert browser.get(path).status == 200
        ended.append(copy.copy(browser))
        pages = ["/cart", *(f"/{page}?name={page}&delayMs={delays.randrange(100)}" for page in ("set", "async", "stream"))]
        parallel = [pool.submit(copy.copy(browser).get, page) for page in pages]
        assert browser.post(path, **form).status == 302
        late = [request for request in parallel if not request.done()]
        assert {request.result().status for request in parallel} <= {200, 302}
        return sum(request.result().status == 200 for request in late)

    with shop(shop_jar, cluster, PATIENT) as address, ThreadPoolExecutor(4) as pool:
        late_saves = 0
        for _ in range(rounds):
            browser = Browser(address)
            post_beside_requests(browser, "/login", username="alice", password="password")
            assert browser.get("/cart").status == 200
            late_saves += post_beside_requests(browser, "/logout")
        for browser in ended:
            assert browser.stored_session(cluster).status == 404
            assert browser.get("/cart").status == 302
    print(f"{rounds} logins and logouts; {late_saves} requests of a session ended after its logout")
    assert late_saves > 0
    assert " ERROR " not in log_of(cluster)


def test_asynchronous_pages_and_quick_clicks_lose_nothing(shop_jar, cluster):
    with shop(shop_jar, cluster, PATIENT) as address:
        browser = Browser(address).log_in()
        assert [int(browser.get("/click").text) for _ in range(60)] == list(range(1, 61))
        names = set()
        for number in range(200):
            for page in "async", "stream":
                assert browser.get(f"/{page}?name={page}{number}&delayMs={number % 5}").status == 200
            names |= {f"async{number}", f"stream{number}", f"stream{number}-late"}
        assert names <= set(browser.get("/attributes").json())
    assert " ERROR " not in log_of(cluster)


def test_the_shop_accepts_any_click_and_prunes_old_orders(shop_jar, cluster):
    def order(*items):
        for item in items:
            assert browser.post("/cart", item=item, click="blå").status == 200
        order_id = browser.get("/cart").json()["orderId"]
        assert browser.post("/orders", orderId=order_id).json() == dict.fromkeys(items, 1)
        return order_id

    with shop(shop_jar, cluster, PATIENT) as address:
        browser = Browser(address).log_in()
        old = order("book", "book", "pen")
        cluster.send("PUT", f"/v1/kv/order-history/alice/{old}", json.dumps({"id": old, "time": 1, "lines": {}}))
        recent = order("mug")
        assert cluster.get("/v1/kv/carts/alice").json()["orders"] == [f"{recent} 1 mug"]


def test_views_are_touches_and_parallel_changes_are_kept(shop_jar, cluster):
    def count_writes(views):
        # Every write changes the ETag.
        etags = {browser.stored_session(cluster).headers["etag"]}
        for _ in range(views):
            assert browser.get("/cart").status == 200
            etags.add(browser.stored_session(cluster).headers["etag"])
        return len(etags) - 1

    with shop(shop_jar, cluster, PATIENT) as address, ThreadPoolExecutor(3) as pool:
        browser = Browser(address).log_in()
        writes = count_writes(100)
        print(f"100 views made {writes} writes")
        assert writes <= 2
        cluster.atoll("bucket set sessions --touch-interval-s 0")
        eventually("each view writes without the interval", lambda: count_writes(5) == 5)

        list(pool.map(browser.get, [f"/set?name={name}&delayMs=500" for name in "abc"]))
        assert set("abc") <= set(browser.get("/attributes").json())


def test_the_incomplete_copy_of_a_fallback_node_is_no_logout(shop_jar, binary, tmp_path):
    def make_incomplete(browser):
        """Saves as a request that began before the outage, and returns whether only fallback nodes have received that."""
        change = json.dumps({"update": {"attributes": {"update": {"late": {"set": SERIALIZED_TEXT}}, "drop": ["flash"]}}})
        cluster.send("POST", browser.session_path(), change, x_atoll_context=contexts[browser])
        stored = browser.stored_session(cluster)
        return stored.status == 200 and "created_ms" not in stored.json()

    with start(binary, tmp_path, hosts=6) as cluster, shop(shop_jar, cluster, PATIENT) as address:
        cluster.atoll(SLOPPY_SESSIONS)
        browsers = [Browser(address).log_in() for _ in range(40)]
        contexts = {browser: browser.stored_session(cluster).headers["x-atoll-context"] for browser in browsers}
        for host in 3, 4, 5, 6:
            cluster.atoll(f"dev stop {host}")
        browser = eventually("a session has no primary", lambda: next(filter(make_incomplete, browsers), None))
        # A redirect would say that the user is logged out, but the session returns with its hosts.
        assert browser.get("/attributes").status == 500
        for host in 3, 4, 5, 6:
            cluster.atoll(f"dev start {host}")
        eventually("the session is whole", lambda: '"late"' in browser.get("/attributes").text, 120)


def test_a_wrong_configuration_stops_the_start(shop_jar, cluster):
    key = new_key(cluster)
    for options, message in {
        "--atoll.session.bucket=carts": "atoll bucket set carts --delete-wins",
        "--atoll.session.bucket=other": "no access to the session bucket other",
        "--atoll.api-key=mistyped --atoll.session.enabled=false": "refuses the API key",
        "--atoll.ca-file=": "certificate is not trusted",
    }.items():
        with shop(shop_jar, cluster, PATIENT, *options.split(), key=key) as address:
            assert address is None, options
        assert message in log_of(cluster)


def test_a_key_that_lacks_a_scope_stops_the_start(shop_jar, cluster):
    for scopes in "read", "read,delete", "read,write", "write,delete":
        key = cluster.atoll(f"keys new {scopes.replace(',', '-')} --scope {scopes}").strip()
        with shop(shop_jar, cluster, PATIENT, key=key) as address:
            assert address is None, scopes
        assert "The API key needs the scopes read, write and delete for the session bucket sessions" in log_of(cluster)


def test_the_check_of_the_key_needs_no_quorum_and_stores_nothing(shop_jar, cluster):
    key = new_key(cluster)
    for host in 2, 3:
        cluster.atoll(f"dev stop {host}")
    with shop(shop_jar, cluster, PATIENT, key=key) as address:
        assert address
    assert "Cannot check" not in log_of(cluster)
    for host in 2, 3:
        cluster.atoll(f"dev start {host}")
    with shop(shop_jar, cluster, PATIENT, key=key) as address:
        assert address
    # A tombstone would have a context.
    checked, unused = (cluster.get(f"/v1/kv/sessions/{name}?r=all") for name in ("permission-check", "unused"))
    assert checked.status == 404
    assert checked.headers.get("x-atoll-context") == unused.headers.get("x-atoll-context")


def test_a_read_only_key_is_unhealthy_after_a_start_during_an_outage(shop_jar, cluster):
    key = cluster.atoll("keys new shop --scope read").strip()
    for host in 1, 2, 3:
        cluster.atoll(f"dev stop {host}")
    with shop(shop_jar, cluster, PATIENT, "--management.endpoint.health.show-details=always", key=key) as address:
        for host in 1, 2, 3:
            cluster.atoll(f"dev start {host}")
        eventually("the health names the scopes", lambda: "needs the scopes" in Browser(address).get("/actuator/health").text)
        assert Browser(address).get("/actuator/health").status == 503


def test_the_client_works_without_the_sessions(shop_jar, cluster):
    with shop(shop_jar, cluster, PATIENT, "--atoll.session.enabled=false", "--atoll.session.bucket=other") as address:
        browser = Browser(address).log_in()
        assert browser.cookie.startswith("JSESSIONID=")
        assert browser.get("/cart").status == 200
        assert browser.get("/actuator/health").status == 200


def test_the_shop_starts_without_the_cluster_and_applies_springs_properties(shop_jar, cluster):
    key = new_key(cluster)
    for host in 1, 2, 3:
        cluster.atoll(f"dev stop {host}")
    options = [f"--server.servlet.session.{option}" for option in ("timeout=600", "cookie.name=ID", "cookie.secure=true", "cookie.same-site=strict")]
    with shop(shop_jar, cluster, PATIENT, *options, "--management.endpoint.health.probes.enabled=true", key=key) as address:
        assert "Cannot check the session bucket sessions yet: unreachable" in log_of(cluster)
        assert [Browser(address).get(f"/actuator/health{group}").status for group in ("", "/liveness", "/readiness")] == [503, 200, 200]
        for host in 1, 2, 3:
            cluster.atoll(f"dev start {host}")
        browser = Browser(address)
        cookie = eventually("a session is saved", lambda: browser.get("/login").headers.get("set-cookie"))
        assert re.fullmatch(r"ID=\w+; Path=/; Secure; HttpOnly; SameSite=Strict", cookie)
        assert browser.stored_session(cluster).json()["ttl_s"] == 600
        eventually("the shop is healthy", lambda: browser.get("/actuator/health").status == 200)
    assert key not in log_of(cluster)


def keep_ordering(browser, stop, orders, errors):
    """A customer who sends every form twice, and again after an error page."""

    def insist(send, path, **form):
        def attempt():
            response = send(path, **form)
            if response.status >= 500:
                errors.append(path)
                return None
            return response

        return eventually(f"{path} succeeds", attempt, 120)

    def double_click(path, **form):
        clicks = [pool.submit(insist, browser.post, path, **form) for _ in range(2)]
        return [click.result() for click in clicks]

    def check_out():
        order_id = insist(browser.get, "/cart").json()["orderId"]
        responses = double_click("/orders", orderId=order_id)
        assert {response.status for response in responses} <= {200, 409}
        return any(response.status == 200 for response in responses) and order_id

    with ThreadPoolExecutor(2) as pool:
        for number in itertools.takewhile(lambda _: not stop.wait(0.2), itertools.count()):
            assert {response.status for response in double_click("/cart", item=f"item-{number}", click=uuid.uuid4())} == {200}
            orders.append((browser.user, eventually("the checkout succeeds", check_out), f"item-{number}"))


def test_every_order_counts_once_with_a_killed_and_a_frozen_host(shop_jar, binary, tmp_path):
    orders = []
    errors = []
    stop = threading.Event()

    def await_orders(count):
        goal = len(orders) + count
        eventually(f"{count} more orders", lambda: len(orders) >= goal or any(customer.done() and customer.result() for customer in customers), 300)

    with start(binary, tmp_path, hosts=6) as cluster, shop(shop_jar, cluster) as address, ThreadPoolExecutor(8) as pool:
        cluster.atoll(SLOPPY_SESSIONS)
        browsers = [Browser(address, f"customer-{number}").log_in() for number in range(8)]
        customers = [pool.submit(keep_ordering, browser, stop, orders, errors) for browser in browsers]
        try:
            await_orders(30)
            # These are two of the shop's three endpoints.
            cluster.atoll("dev stop 2 --kill")
            with cluster.frozen(3):
                await_orders(150)
            cluster.atoll("dev start 2")
            await_orders(30)
        finally:
            stop.set()
        for customer in customers:
            customer.result()
        print(f"{len(orders)} orders, {len(errors)} error pages")

        def records(bucket):
            return {unquote(entry["key"]): json.loads(entry["value"]) for entry in cluster.get(f"/v1/kv/{bucket}?values&limit=1000").json()["values"]}

        eventually("the hints are handed off", lambda: min(len(records("order-history")), len(records("recent-sales"))) >= len(orders), 120, 2, (KeyError,))
        # The manual's recovery job and sales rank read these records.
        assert records("recent-sales") == {f"{user}/{order_id}": {item: 1} for user, order_id, item in orders}
        recently = pytest.approx(time.time(), abs=3600)
        assert records("order-history") == {f"{user}/{order_id}": {"id": order_id, "time": recently, "lines": {item: 1}} for user, order_id, item in orders}
        for browser in browsers:
            cart = cluster.get(f"/v1/kv/carts/{browser.user}?r=all")
            assert cart.json() == {"lines": {}, "orders": sorted(f"{order_id} 1 {item}" for user, order_id, item in orders if user == browser.user)}
        # The ID is the same as in the manual's Python program.
        customer = Browser(address, "dana").log_in()
        customer.post("/cart", item="book", click="1")
        etag = cluster.get("/v1/kv/carts/dana").headers["etag"].strip('"')
        assert customer.get("/cart").json()["orderId"] == hashlib.sha256(f"dana {etag}".encode()).hexdigest()[:32]
