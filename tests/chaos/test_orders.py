"""The Python program of docs/carts.md and docs/modelling.md, as printed: guest merge, checkout, recovery, order history and sales rank together,
and a logout during a network partition.

Only the arguments of its `Client` are replaced. The expected orders follow from what the customers put into their carts, not from what Atoll returns."""

import contextlib
import functools
import os
import random
import re
import subprocess
import threading
import types
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.chaos.faults import SIDES
from tests.deploy.blocks import blocks, steps
from tests.support.harness import PORTS_PER_HOST, Dev, eventually, free_base
from tests.support.hosts import Hosts
from tests.support.http import get_json
from tests.support.tools import ROOT

PAGES = ["docs/carts.md", "docs/modelling.md"]
# A busy machine gets time for each call.
TIMEOUT_S = 60
# A call on the minority side of a partition is retried for this long.
PARTITION_TIMEOUT_S = 10
AT_ONCE = 6
# Few enough for all to be in the ranking.
PRODUCTS = ["book:hardcover", "mug", "red pen", "plant"]
# What happens to a customer's first order. The server fails at the last three, which leaves the order to the recovery job.
FATES = ["paid", "declined", "before the charge", "after the charge", "before the history"]


@contextlib.contextmanager
def program(binary, endpoints):
    """Configures the pages' buckets, runs their program, and yields it as a module."""
    found = [block for page in PAGES for block in blocks(ROOT, page)]
    environment = os.environ | {"PATH": f"{binary.parent}:{os.environ['PATH']}", "ATOLL_ENDPOINT": endpoints[0], "ATOLL_TIMEOUT_MS": f"{TIMEOUT_S}000"}
    commands = [command for block in found if block.language == "console" for command, _ in steps(block.text) if command.startswith("atoll bucket set")]
    for command in commands:
        subprocess.run(command, shell=True, env=environment, check=True)
    urls = [f"{endpoint}/v1/buckets/{command.split()[3]}" for endpoint in endpoints for command in commands]
    eventually("all routers know the buckets", lambda: all("'lww'" in str(get_json(url)) for url in urls))
    source = "".join(block.text for block in found if block.language == "python")
    printed = []
    manual = types.ModuleType("manual")
    manual.print = lambda value: printed.append(str(value))
    exec(re.sub(r"Client\(.*\)", f"Client({endpoints}, timeout={TIMEOUT_S})", source), vars(manual))  # noqa: S102
    with manual.client:
        assert printed == re.findall(r"print\(.*\)  # (.*)", source)
        yield manual


class Crash(Exception):
    """The application server has failed."""


class Shop:
    """Customers, and a payment system that deduplicates by customer and order ID."""

    def __init__(self, manual, seed):
        self.manual = manual
        self.seed = seed
        # Each customer's order IDs with their lines, in the order of checkout.
        self.expected = {}
        self.payments = {}
        self.declined = set()
        self.example_sales = Counter(dict(manual.rankings.get("last-day").json()))
        self.request = threading.local()
        put = manual.history.put

        def put_or_crash(*args):
            self.reach("before the history")
            return put(*args)

        manual.history.put = put_or_crash

    def reach(self, point):
        if getattr(self.request, "fate", None) == point:
            raise Crash

    def charge(self, user, order_id, lines):
        self.reach("before the charge")
        if order_id in self.declined:
            return False
        assert self.payments.setdefault((user, order_id), lines) == lines
        self.reach("after the charge")
        return True

    def retry(self, action, *args, **options):
        """Presses the button again after an error page."""
        for _ in range(10):
            try:
                return action(*args, **options)
            except self.manual.AtollError as error:
                if not error.retryable:
                    raise
        return action(*args, **options)

    def double_click(self, action, *args):
        with ThreadPoolExecutor(2) as pool:
            return set(pool.map(lambda _: self.retry(action, *args), range(2)))

    def add(self, owner, lines, button, ttl=None):
        def press():
            self.manual.carts.change(owner, {"update": {"lines": self.manual.increments(lines)}}, idempotency_key=button, ttl=ttl)

        self.double_click(press)

    def form(self, owner, lines):
        """Loads the checkout page, which must show `lines`. Returns its order ID."""
        read = self.retry(self.manual.carts.get, owner)
        assert read.json()["lines"] == lines, owner
        return self.manual.order_id_of(owner, read.etag)

    def submit(self, user, order_id, fate):
        """Returns the order ID if the checkout succeeds."""
        if self.manual.check_out(user, order_id) != "ordered":
            return None
        self.request.fate = fate
        with contextlib.suppress(Crash):
            assert self.manual.complete(user, order_id, self.charge) in (("declined", "not found") if fate == "declined" else ("paid",))
        return order_id

    def buy(self, user, lines, fate):
        """Two tabs load the page, and both get a double click. A customer who is shown the cart again starts over."""
        for _ in range(3):
            forms = [self.form(user, lines) for _ in range(2)]
            if fate == "declined":
                self.declined.update(forms)
            with ThreadPoolExecutor(2) as tabs:
                ordered = set().union(*tabs.map(lambda form: self.double_click(self.submit, user, form, fate), forms)) - {None}
            if ordered:
                break
        assert len(ordered) == 1, f"{user} has ordered {ordered}"
        if fate != "declined":
            self.expected.setdefault(user, {})[ordered.pop()] = dict(lines)

    def visit(self, number):
        """A guest fills a cart, logs in and orders twice."""
        dice = random.Random(f"{self.seed} {number}")
        # One name is a prefix of the next, and neither is valid as an idempotency key.
        user = f"Zoë {number // 2}" + "/work" * (number % 2)
        guest = f"guest-{number}"
        saved, picked, later = (Counter(dice.choices(PRODUCTS, k=3)) for _ in range(3))
        self.add(user, saved, "saved")
        self.add(guest, picked, "picked", self.manual.GUEST_TTL)
        guest_form = self.form(guest, picked)
        self.double_click(self.manual.adopt_guest_cart, guest, user, self.charge)
        assert self.retry(self.manual.check_out, user, guest_form) == "changed"
        fate = FATES[number % len(FATES)]
        self.buy(user, saved + picked, fate)
        self.retry(self.manual.merge, guest, user)
        self.add(user, later, "later")
        self.buy(user, saved + picked + later if fate == "declined" else later, "paid")

    def recover(self, **options):
        self.retry(self.manual.recover, self.charge, **options)

    def check(self, is_pruned=False):
        manual = self.manual
        orders = {(user, order_id): lines for user, own in self.expected.items() for order_id, lines in own.items()}
        assert self.payments == orders
        for user, own in self.expected.items():
            cart = manual.carts.get(user)
            assert not cart.json().get("lines"), user
            assert manual.orders_in(cart) == ({} if is_pruned else own), user
            history = manual.order_history(user)
            assert len(history) == len(own), user
            assert {order["id"]: order["lines"] for order in history} == own, user
        manual.rank_sales()
        ranking = manual.rankings.get("last-day").json()
        assert dict(ranking) == sum(map(Counter, orders.values()), self.example_sales)
        assert ranking == sorted(ranking, key=lambda row: -row[1])

    def check_ids(self):
        ids = [order_id for own in self.expected.values() for order_id in own]
        assert len(set(ids)) == len(ids)
        print(f"{len(self.expected)} customers have {len(ids)} orders")


def order_equal_carts(shop):
    """Guests order their own carts, which renews the TTL, but not each other's."""
    guest, other = "guest-twin-1", "guest-twin-2"
    for owner in (guest, other):
        shop.add(owner, {"mug": 1}, "click", ttl=3600)
    read = shop.manual.carts.get(guest)
    assert read.etag != shop.manual.carts.get(other).etag
    assert shop.manual.check_out(guest, shop.form(other, {"mug": 1})) == "changed"
    for owner in (guest, other):
        shop.buy(owner, {"mug": 1}, "paid")
    assert (shop.manual.carts.get(guest).expires_at - read.expires_at).days >= 6


def store_orders_under_one_etag(shop):
    """Until 0.6.0, the manual took the bare ETag as the ID. Such orders keep their IDs and payment keys."""
    etag = "57b40a68f92c7e6f"
    for user in ("early-1", "early-2"):
        shop.manual.carts.change(user, {"update": {"orders": {"add": [f"{etag} 2 mug"]}}})
        assert shop.manual.check_out(user, etag) == "ordered"
        shop.expected[user] = {etag: {"mug": 2}}


def decline_twice_beside_an_unreadable_cart(manual):
    """The recovery passes a cart that is no JSON. While it waits for a payment, another call has long returned the lines."""
    manual.carts.put("0-legacy", b"no JSON")
    manual.carts.change("slow", {"update": {"orders": {"add": ["1 2 pen"]}}})

    def decline_late(user, _, lines):
        manual.carts.change(user, {"update": {"lines": manual.increments(lines), "orders": {"remove": ["1 2 pen"]}}})
        return False

    manual.recover(decline_late)
    assert manual.carts.get("slow").json()["lines"] == {"pen": 2}


def through(manual, hosts, k):
    """Makes the program's next logins, checks and logouts go to the router of host `k`."""
    manual.client.close()
    manual.client = manual.Client(hosts.url(k), timeout=PARTITION_TIMEOUT_S)
    manual.accounts = manual.client.bucket("accounts")
    manual.sessions = manual.client.bucket("sessions")


def start_session(manual, user, password):
    return manual.start_session(user, lambda stored: stored == password)


def settle(hosts):
    eventually("the hints are delivered and the replicas equal", lambda: hosts.hints() == 0 and not hosts.unequal(), 300, 1)


def log_out_with_default_quorums(manual, hosts, users):
    """One side changes the password. On the other, the old one still works: every second user logs out everywhere too,
    and the last user's password is changed again."""
    for user in users:
        manual.set_password(user, "old")
    before = {user: start_session(manual, user, "old") for user in users}
    settle(hosts)
    hosts.cut(*SIDES)
    through(manual, hosts, SIDES[0][0])
    meanwhile = []
    for user in users:
        manual.set_password(user, "new")
        assert manual.current_user(before[user]) is None
    through(manual, hosts, SIDES[1][0])
    for number, user in enumerate(users):
        assert manual.current_user(before[user]) == user
        if number % 2:
            manual.log_out_everywhere(user)
        meanwhile.append(start_session(manual, user, "old"))
        assert manual.current_user(meanwhile[-1]) == user
    manual.set_password(users[-1], "later")
    meanwhile.append(start_session(manual, users[-1], "later"))
    passwords = dict.fromkeys(users, "new") | {users[-1]: "later"}
    hosts.heal()
    settle(hosts)
    for k in hosts.numbers():
        through(manual, hosts, k)
        assert not any(map(manual.current_user, [*before.values(), *meanwhile]))
        for user, password in passwords.items():
            assert start_session(manual, user, "old") is None
            assert manual.current_user(start_session(manual, user, password)) == user


def log_out_with_strict_quorums(manual, hosts, users):
    """Each account has two of its replicas on one side. The logout succeeds only there, and the other side refuses everything."""
    hosts.atoll(*re.search(r"`atoll (bucket set accounts .*?)`", (ROOT / PAGES[1]).read_text())[1].split())
    eventually("all routers know the quorums", lambda: all(get_json(f"{hosts.url(k)}/v1/buckets/accounts")["props"]["pw"] for k in hosts.numbers()))
    before = {user: start_session(manual, user, "new") for user in users}
    settle(hosts)
    hosts.cut(*SIDES)
    for user in users:
        minorities = []
        for k, _ in SIDES:
            through(manual, hosts, k)
            try:
                manual.set_password(user, "newest")
            except manual.AtollError:
                minorities.append(k)
        assert len(minorities) == 1
        for k, _ in SIDES:
            through(manual, hosts, k)
            for attempt in (functools.partial(manual.current_user, before[user]), functools.partial(start_session, manual, user, "new")):
                with pytest.raises(manual.AtollError) if k in minorities else contextlib.nullcontext():
                    assert attempt() is None
    hosts.heal()
    settle(hosts)
    assert not any(map(manual.current_user, before.values()))
    for user in users:
        assert manual.current_user(start_session(manual, user, "newest")) == user


@pytest.fixture(autouse=True)
def importable_client(python_client, monkeypatch):
    monkeypatch.syspath_prepend(python_client)


@pytest.mark.ci
def test_the_recipes_work_together(binary, tmp_path, seed):
    base = free_base(3)
    endpoints = [f"http://127.0.0.1:{base + PORTS_PER_HOST * host}" for host in range(3)]
    with Dev(binary, tmp_path / "data", "--base-port", base), program(binary, endpoints) as manual:
        shop = Shop(manual, seed)
        for number in range(len(FATES)):
            shop.visit(number)
        order_equal_carts(shop)
        shop.check_ids()
        store_orders_under_one_etag(shop)
        shop.double_click(shop.recover)
        shop.check()
        shop.recover(keep_seconds=0)
        shop.check(is_pruned=True)
        decline_twice_beside_an_unreadable_cart(manual)


@pytest.mark.chaos
@pytest.mark.isolated
def test_orders_are_exact_while_a_host_is_killed(binary, seed, customers=300):
    """The host is killed when a third of the customers have begun, and starts again at two thirds. The recovery job runs beside them."""
    with Hosts(binary, 3) as hosts, program(binary, [hosts.url(k) for k in hosts.numbers()]) as manual:
        shop = Shop(manual, seed)
        victim = random.Random(seed).choice(hosts.numbers())
        tasks = []
        for number in range(customers):
            if number == customers // 3:
                tasks.append(functools.partial(hosts.kill, victim))
            if number == 2 * customers // 3:
                tasks.append(functools.partial(hosts.start, victim))
            if number % 30 == 0:
                tasks.append(shop.recover)
            tasks.append(functools.partial(shop.visit, number))
        with ThreadPoolExecutor(AT_ONCE) as pool:
            list(pool.map(lambda task: task(), tasks))
        hosts.ready(victim)
        settle(hosts)
        shop.recover()
        shop.check_ids()
        shop.check()
        hosts.assert_no_lost_writes()


@pytest.mark.chaos
@pytest.mark.isolated
def test_a_logout_everywhere_during_a_network_partition(binary, accounts=8):
    """Four hosts are cut into 2 | 2."""
    with Hosts(binary, 4) as hosts, program(binary, [hosts.url(k) for k in hosts.numbers()]) as manual:
        users = [f"user-{number}" for number in range(accounts)]
        # Both sides must serve the sessions, so that the quorums of the accounts alone decide.
        hosts.atoll("bucket", "set", "sessions", "--pr", "0", "--pw", "0")
        urls = [f"{hosts.url(k)}/v1/buckets/sessions" for k in hosts.numbers()]
        eventually("all routers know the quorums", lambda: not any(get_json(url)["props"]["pw"] for url in urls))
        log_out_with_default_quorums(manual, hosts, users)
        log_out_with_strict_quorums(manual, hosts, users[:2])
        hosts.assert_no_lost_writes()
