"""Workloads of changes and touches, with their checks. A request that was not acknowledged is repeated under its Idempotency-Key."""

import collections
import itertools
import json
import random
import uuid

from tests.chaos.workloads import OK, REFUSED, UNKNOWN, Door, Verdict, Workload
from tests.support.harness import eventually
from tests.support.http import fetch

ATTEMPTS = 3
# So many acknowledged requests are repeated too, as if the response had been lost.
LOST_RESPONSES = 0.1

History = list[tuple]
Stored = dict[str, list[str]]


def attempts(door: Door, method: str, path: str, change: dict | None = None, context: str | None = None, etag: str | None = None) -> list[str]:
    """The outcomes of all attempts at one named write, each through a random router."""
    name, outcomes = {"Idempotency-Key": str(uuid.uuid4())} | ({"X-Atoll-Context": context} if context else {}), list[str]()
    name |= {"If-Match": etag} if etag else {}
    while len(outcomes) < ATTEMPTS and (OK not in outcomes or random.random() < LOST_RESPONSES):
        outcome, _ = door.write(method, path, change and json.dumps(change), name)
        if outcome != REFUSED:
            name["X-Atoll-Repeated"] = "true"
        outcomes.append(outcome)
    return outcomes


def overall(outcomes: list[str]) -> str:
    """What the client knows after these attempts."""
    return next(outcome for outcome in (OK, UNKNOWN, REFUSED) if outcome in outcomes)


class Busy(Workload):
    """CRDTs with so many changes that they no longer list every attempt."""

    # A change that leaves the value as it is.
    empty_change: object = None

    def verdict(self) -> Verdict:
        """A duplicate whose first attempt is no longer listed is found by the next change at a host that remembers it."""
        hosts = self.doors[0].hosts
        for key, k in itertools.product({write[0] for write in self.history}, hosts.numbers()):
            url = f"{hosts.url(k)}{self.path(key)}?w=all"
            eventually(f"{url} is changed once more", lambda url=url: fetch("POST", url, json.dumps(self.empty_change)))
        return super().verdict()


class Counters(Busy):
    """All clients increment the same counters, small ones and one that grows without end: acknowledged <= count <= acknowledged + unknown."""

    bucket = "counters"
    empty_change: object = {"increment": 0}
    # Of each of the two clients. Every other turn is for the large counter.
    TURNS_PER_KEY = 16

    def step(self, client: int, door: Door, turn: int) -> None:
        key = "large" if turn % 2 else f"k{turn // self.TURNS_PER_KEY}"
        outcomes = attempts(door, "POST", self.path(key), {"increment": 1})
        self.history.append((key, overall(outcomes)))

    @staticmethod
    def check(history: History, stored: Stored) -> Verdict:
        verdict = Verdict()
        for key, values in stored.items():
            (count,) = map(int, values or ["0"])
            sent = [outcome for of, outcome in history if of == key and outcome != REFUSED]
            verdict["lost"] += max(0, sent.count(OK) - count)
            verdict["counted too often"] += max(0, count - len(sent))
        return verdict


class Members(Busy):
    """All clients add members to the same sets, small ones and one that lasts, each member once. They remove those whose add was acknowledged."""

    bucket = "members"
    empty_change: object = {"add": []}
    # Every other add is for the large set.
    ADDS_PER_KEY = 42

    def __init__(self, hosts: object, tag: object):
        self.removable: collections.deque[tuple[str, str]] = collections.deque()
        self.adds = itertools.count()
        super().__init__(hosts, tag)

    def step(self, client: int, door: Door, turn: int) -> None:
        # One client removes, so that none finds the queue emptied by another.
        if client == 0 and turn % 2 == 1 and self.removable:
            verb, (key, member) = "remove", self.removable.pop()
        else:
            number = next(self.adds)
            verb, key, member = "add", "large" if number % 2 else f"k{number // self.ADDS_PER_KEY}", f"{client}-{turn}"
        outcomes = attempts(door, "POST", self.path(key), {verb: [member]})
        self.history.append((key, verb, member, overall(outcomes)))
        if verb == "add" and OK in outcomes:
            self.removable.append((key, member))

    @staticmethod
    def check(history: History, stored: Stored) -> Verdict:
        verdict = Verdict()
        there = {(key, member) for key, values in stored.items() for value in values for member in json.loads(value)}
        removed = {(key, member): outcome for key, verb, member, outcome in history if verb == "remove"}
        added = {(key, member): outcome for key, verb, member, outcome in history if verb == "add"}
        for member, outcome in added.items():
            is_missing = outcome == OK and member not in there
            verdict["lost"] += is_missing and member not in removed
            verdict["resurrected"] += member in there and removed.get(member) == OK
            verdict["refused but applied"] += (outcome == REFUSED and member in there) or (is_missing and removed.get(member) == REFUSED)
        return verdict


class Sessions(Workload):
    """Sessions in a last-write-wins bucket. Each lives for seconds unless it is touched. Touches go on during and after its logout."""

    bucket = "sessions"
    FIRST_S, TOUCHED_S = 3, 3600
    RECENT = 4

    def __init__(self, hosts: object, tag: object):
        self.sessions: list[str] = []
        super().__init__(hosts, tag)

    def step(self, client: int, door: Door, turn: int) -> None:
        if turn % 5 == 0 or not self.sessions:
            key = f"{client}-{turn}"
            outcome, _ = door.write("PUT", f"{self.path(key)}?ttl_s={self.FIRST_S}", "user")
            self.history.append((key, "login", outcome))
            if outcome == OK:
                self.sessions.append(key)
            return
        key = random.choice(self.sessions[-self.RECENT :])
        verb, method, query = ("logout", "DELETE", "") if turn % 10 == 3 else ("touch", "PATCH", f"?ttl_s={self.TOUCHED_S}")
        self.history.append((key, verb, overall(attempts(door, method, self.path(key) + query))))

    @staticmethod
    def check(history: History, stored: Stored) -> Verdict:
        verdict, happened = Verdict(), set(history)
        for key, values in stored.items():
            is_ended, may_be_ended = ((key, "logout", outcome) in happened for outcome in (OK, UNKNOWN))
            verdict["resurrected"] += is_ended and bool(values)
            verdict["lost"] += (key, "touch", OK) in happened and not (values or is_ended or may_be_ended)
            verdict["refused but applied"] += (key, "login", REFUSED) in happened and bool(values)
        return verdict


class Checkouts(Workload):
    """The recipe of docs/carts.md. Both clients add to the same carts, and check out. The adds of a cart are different powers of two, so a quantity names them.

    Every acknowledged add ends up in the cart or in an order, and no read shows it in both. The history has each add's number, and each cart that was checked out."""

    bucket = "checkouts"
    # Of each of the two clients.
    TURNS_PER_KEY = 6

    def step(self, client: int, door: Door, turn: int) -> None:
        key = f"k{turn // self.TURNS_PER_KEY}"
        if turn % 3:
            piece = 2 * (turn % self.TURNS_PER_KEY) + client
            add = {"update": {"lines": {"update": {"book": {"increment": 1 << piece}}}}}
            self.history.append((key, piece, overall(attempts(door, "POST", self.path(key), add))))
        elif (read := door.read(self.path(key))) and read[0] and (cart := json.loads(read[0][0])).get("lines"):
            etag = read[1]["etag"].strip('"')
            order = [f"{etag} {quantity} {line}" for line, quantity in cart["lines"].items()]
            checkout = {"update": {"lines": {"drop": list(cart["lines"])}, "orders": {"add": order}}}
            self.history.append((key, cart, overall(attempts(door, "POST", self.path(key), checkout, read[1]["x-atoll-context"], read[1]["etag"]))))

    @staticmethod
    def places(cart: dict) -> tuple[int, int]:
        """The adds in the cart and in its orders, as bits."""
        ordered = 0
        for member in cart.get("orders", []):
            ordered |= int(member.split()[1])
        return cart.get("lines", {}).get("book", 0), ordered

    @staticmethod
    def check(history: History, stored: Stored) -> Verdict:
        verdict = Verdict()
        for key, values in stored.items():
            cart = json.loads(values[0]) if values else {}
            in_cart, ordered = Checkouts.places(cart)
            found = {piece for piece in range((in_cart | ordered).bit_length()) if (in_cart | ordered) >> piece & 1}
            adds = {piece: outcome for of, piece, outcome in history if of == key and isinstance(piece, int)}
            reads = [read for of, read, _ in history if of == key and isinstance(read, dict)]
            verdict["lost"] += sum(outcome == OK and piece not in found for piece, outcome in adds.items())
            verdict["ordered, and still in the cart"] += sum(bool(left & bought) for left, bought in map(Checkouts.places, [*reads, cart]))
            verdict["never added"] += sum(adds.get(piece, REFUSED) == REFUSED for piece in found)
            verdict["order changed"] += len(orders := cart.get("orders", [])) - len({member.split()[0] for member in orders})
        return verdict


ALL = (Counters, Members, Sessions, Checkouts)
