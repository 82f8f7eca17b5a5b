"""Two tabs use each recipe of docs/carts.md, through store.py of the example shop: healthy, across a network partition, and with a host killed.

Four hosts are cut into 2 | 2, with a tab on each side. Otherwise the two tabs act at the same time, through different hosts."""

import contextlib
import importlib
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

import pytest

from tests.chaos.faults import SIDES
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.tools import ROOT

pytestmark = [pytest.mark.regions, pytest.mark.isolated]

SHOP = ROOT / "examples/shop"
# A busy machine gets time for each call.
TIMEOUT_S = 60
AT_ONCE = 4
HEALTHY, PARTITION, KILLED = "healthy", "partition", "host killed"
VICTIM = 4
BOOK = "book:hardcover"


class Tab(NamedTuple):
    """A page that was loaded before the trial. It shows three books. `store` is a `Store` of the shop."""

    store: Any
    user: str
    number: int
    context: str
    order_id: str

    def add(self) -> None:
        self.store.add(self.user, BOOK, f"tab-{self.number}")

    def add_twice(self) -> None:
        self.add()
        self.add()

    def enter_five(self) -> None:
        self.store.set_quantity(self.user, BOOK, 5, self.context)

    def minus(self) -> None:
        self.store.set_quantity(self.user, BOOK, 2, self.context)

    def minus_to_zero(self) -> None:
        """Takes the line down to nothing, reloading the page in between."""
        while quantity := (cart := self.store.cart(self.user)).lines.get(BOOK):
            self.store.set_quantity(self.user, BOOK, quantity - 1, cart.read.context)

    def remove(self) -> None:
        self.store.remove(self.user, BOOK, self.context)

    def log_in(self) -> None:
        self.store.merge(f"guest-{self.user}", self.user)

    def add_as_guest_and_log_in(self) -> None:
        self.store.add(f"guest-{self.user}", BOOK, "later")
        self.log_in()

    def check_out(self) -> None:
        assert self.store.check_out(self.user, {BOOK: 3}, self.order_id), f"the checkout of {self.user} was refused"

    def add_pen_and_check_out(self) -> None:
        """A customer who is told that the cart has changed looks at it, and checks out again."""
        self.store.add(self.user, "pen", "pen")
        while (cart := self.store.cart(self.user)).lines:
            self.store.check_out(self.user, cart.lines, cart.order_id)

    def try_check_out(self) -> None:
        self.store.check_out(self.user, {BOOK: 3}, self.order_id)


Action = Callable[[Tab], None]


class Recipe(NamedTuple):
    """What the two tabs do, and what the second does once the hosts agree. Then the cart has `books`, and its orders are one of `outcomes`."""

    tabs: tuple[Action, Action]
    books: int
    later: Action | None = None
    outcomes: tuple[list[dict[str, int]], ...] = ([],)


RECIPES = {
    "add, each sent twice": Recipe((Tab.add_twice, Tab.add_twice), 5),
    "quantity box in both tabs, then add": Recipe((Tab.enter_five, Tab.enter_five), 6, Tab.add),
    "quantity box and add": Recipe((Tab.enter_five, Tab.add), 6),
    "minus in both tabs": Recipe((Tab.minus, Tab.minus), 2),
    "remove and minus to zero, then add": Recipe((Tab.remove, Tab.minus_to_zero), 1, Tab.add),
    "remove and add": Recipe((Tab.remove, Tab.add), 1),
    "merge a guest cart, then retry": Recipe((Tab.log_in, Tab.log_in), 5, Tab.log_in),
    "merge, then add as a guest and merge": Recipe((Tab.log_in, Tab.log_in), 6, Tab.add_as_guest_and_log_in),
    "check out in both tabs, then retry": Recipe((Tab.check_out, Tab.check_out), 0, Tab.check_out, ([{BOOK: 3}],)),
    # The first checkout is refused, or has finished before the second, or is concurrent with it.
    "check out different contents": Recipe(
        (Tab.try_check_out, Tab.add_pen_and_check_out), 0, None, ([{BOOK: 3, "pen": 1}], [{"pen": 1}, {BOOK: 3}], [{BOOK: 3}, {BOOK: 3, "pen": 1}])
    ),
}


class Trial(NamedTuple):
    title: str
    tabs: tuple[Tab, ...]


def each(action: Callable, items: Iterable, at_once: int = AT_ONCE) -> list:
    with ThreadPoolExecutor(at_once) as pool:
        return list(pool.map(action, items))


def prepare(title: str, user: str, stores: list) -> Trial:
    """Fills the carts, and loads the page in two tabs."""
    for click in range(3):
        stores[click % 2].add(user, BOOK, f"before-{click}")
    if Tab.log_in in RECIPES[title].tabs:
        for click in range(2):
            stores[click].add(f"guest-{user}", BOOK, f"before-{click}")
    pages = [store.cart(user) for store in stores]
    return Trial(title, tuple(Tab(stores[number], user, number, page.read.context, page.order_id) for number, page in enumerate(pages)))


def act(trial: Trial) -> None:
    each(lambda tab: RECIPES[trial.title].tabs[tab.number](tab), trial.tabs, 2)


def conclude(trial: Trial) -> str | None:
    """Takes the later step. Returns what is wrong in either tab, if anything."""
    if later := RECIPES[trial.title].later:
        later(trial.tabs[1])
    return fault_of(trial)


def fault_of(trial: Trial) -> str | None:
    recipe = RECIPES[trial.title]
    expected = {BOOK: recipe.books} if recipe.books else {}
    for store, user, *_ in trial.tabs:
        cart = store.cart(user)
        orders = sorted(cart.orders.values(), key=lambda order: sum(order.values()))
        if cart.lines != expected or orders not in recipe.outcomes:
            return f"{user}, {trial.title}: the cart has {cart.lines}, and the orders are {orders}"
    return None


def settle(hosts: Hosts) -> None:
    eventually("the hints are delivered and the replicas equal", lambda: hosts.hints() == 0 and not hosts.unequal(), 300, 1)


def fallbacks_used(hosts: Hosts) -> float:
    return sum(hosts.metric(k, "storage-node", "atoll_fallbacks_used_total") for k in hosts.numbers())


def conclude_all(hosts: Hosts, trials: list[Trial]) -> list[str | None]:
    """A read may be stale only if a request has used a fallback, and only until the hints are delivered."""
    before = fallbacks_used(hosts)
    faults = each(conclude, trials)
    if not any(faults) or fallbacks_used(hosts) == before:
        return faults
    print(f"reading again after requests with fallbacks: {list(filter(None, faults))[:10]}", flush=True)
    settle(hosts)
    return each(fault_of, trials)


def run(hosts: Hosts, stores: dict[int, Any], condition: str, count: int) -> list[str]:
    """Runs all trials of one condition, and prints the number of right ones. Returns the faults."""

    def begin(row: int, title: str, number: int) -> Trial:
        """The trials go through all pairs of hosts on different sides."""
        pair = [stores[SIDES[(number + tab) % 2][number >> (1 + tab) & 1]] for tab in range(2)]
        return prepare(title, f"{condition[:4]}-{row}-{number}", pair)

    trials = each(lambda args: begin(*args), [(row, title, number) for row, title in enumerate(RECIPES) for number in range(count)])
    settle(hosts)
    if condition == PARTITION:
        hosts.cut(*SIDES)
        stores[1].add("probe", "pen", "probe")
        assert not stores[3].cart("probe").lines, "the network is not cut"
    elif condition == KILLED:
        hosts.kill(VICTIM)
    each(act, trials)
    if condition == PARTITION:
        hosts.heal()
    elif condition == KILLED:
        hosts.start(VICTIM)
        hosts.ready(VICTIM)
    settle(hosts)
    faults = conclude_all(hosts, trials)
    for title in RECIPES:
        right = sum(trial.title == title and not fault for trial, fault in zip(trials, faults, strict=True))
        print(f"{condition:13}{title:40}{right} of {count} right", flush=True)
    return [fault for fault in faults if fault]


def test_recipes(binary, python_client, count=100):
    with contextlib.ExitStack() as stack:
        sys.path += [str(python_client), str(SHOP)]
        atoll, shop = importlib.import_module("atoll"), importlib.import_module("store")
        hosts = stack.enter_context(Hosts(binary, 4))
        # A tab at the killed host fails over to the other host of its side.
        routers = {k: [hosts.url(k), hosts.url(k - 1)] if k == VICTIM else [hosts.url(k)] for k in hosts.numbers()}
        stores = {k: shop.Store(stack.enter_context(atoll.Client(urls, timeout=TIMEOUT_S))) for k, urls in routers.items()}
        faults = [fault for condition in (HEALTHY, PARTITION, KILLED) for fault in run(hosts, stores, condition, count)]
        hosts.assert_no_lost_writes()
    assert not faults, f"{len(faults)} trials are wrong, such as:\n" + "\n".join(faults[:10])
