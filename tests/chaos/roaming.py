"""Clients that move between two regions, and checks that allow no error. A write is repeated under its idempotency key until its result is definite."""

import dataclasses
import itertools
import json
import math
import random
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from tests.chaos.merging import LOST_RESPONSES
from tests.chaos.workloads import OK, REFUSED, UNKNOWN, Door, Verdict
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import Response

TIMEOUT_MS = 4_000
# Well within the ten minutes for which an idempotency key is remembered.
PATIENCE_S = 120


@dataclasses.dataclass
class World:
    """The regions, and what the scenario knows of them. Times are monotonic."""

    sites: Mapping[str, Hosts]
    # Every write that ended before this time is in both regions, and its duplicates have been found.
    met: float = -math.inf
    # False while the two attempts of a write may meet late. A read can then count both, until the next change finds the pair.
    is_countable: bool = True

    def other(self, site: str) -> str:
        return next(name for name in self.sites if name != site)


class Event(NamedTuple):
    """A read or a write of one key. A write has the site of its last attempt."""

    verb: str
    # What a read has shown, or what a write adds or removes.
    value: Any
    site: str
    began: float
    ended: float
    outcome: str = OK
    # `World.met` when a read began.
    met: float = -math.inf


class Client:
    """The connections of one thread to both regions."""

    def __init__(self, world: World, seed: str) -> None:
        self.world = world
        self.random = random.Random(seed)
        self.doors = {name: Door(hosts) for name, hosts in world.sites.items()}
        # The times of the attempts with an unknown outcome, by key.
        self.doubts: list[tuple[str, float]] = []
        self.retries_elsewhere = 0

    def any_site(self) -> str:
        return self.random.choice(list(self.doors))

    def read(self, site: str, name: str, r: str = "quorum") -> tuple[Event, dict[str, str]]:
        """The JSON of `bucket/key` or None, and the header with its context."""
        met = self.world.met
        began = time.monotonic()

        def attempt() -> Response:
            response = self.doors[site].ask("GET", f"/v1/kv/{name}?r={r}&timeout_ms={TIMEOUT_MS}")
            if response.status >= 429:
                raise OSError(response.text)
            return response

        response = eventually(f"{name} is read in {site}", attempt, PATIENCE_S)
        assert response.status in (200, 404), (name, site, response)
        value = response.json() if response.status == 200 else None
        context = {header: text for header, text in response.headers.items() if header == "x-atoll-context"}
        return Event("read", value, site, began, time.monotonic(), met=met), context

    def write(self, site: str, method: str, name: str, body: object = None, context: dict[str, str] | None = None) -> Event:
        """Begins at `site`, and retries in either region. Some acknowledged writes are repeated in the other one, as if the response had been lost.

        The outcome is unknown only if an attempt may have been applied, and both regions have refused the write since."""
        headers = {"Idempotency-Key": str(uuid.uuid4()), **(context or {})}
        request = (method, name, None if body is None else json.dumps(body), headers)
        began = time.monotonic()
        refusing = set[str]()
        while (outcome := self._attempt(site, *request)) != OK:
            assert time.monotonic() < began + PATIENCE_S, f"{method} {name} has no result: {self.doors[site].problems[-1:]}"
            if outcome == UNKNOWN:
                self.doubts.append((name, time.monotonic()))
                headers["X-Atoll-Repeated"] = "true"
                refusing.clear()
            is_repeated = "X-Atoll-Repeated" in headers
            if outcome == REFUSED:
                refusing.add(site)
                if not is_repeated or len(refusing) == len(self.doors):
                    return Event(method, body, site, began, time.monotonic(), UNKNOWN if is_repeated else REFUSED)
            if is_repeated and self.random.random() < 0.5:
                site = self.world.other(site)
                self.retries_elsewhere += 1
            time.sleep(0.1)
        if self.random.random() < LOST_RESPONSES:
            headers["X-Atoll-Repeated"] = "true"
            self.retries_elsewhere += 1
            if self._attempt(self.world.other(site), *request) == UNKNOWN:
                self.doubts.append((name, time.monotonic()))
        return Event(method, body, site, began, time.monotonic())

    def _attempt(self, site: str, method: str, name: str, body: str | None, headers: dict[str, str]) -> str | None:
        """None if nothing was applied, and another attempt may succeed."""
        door = self.doors[site]
        try:
            response = door.ask(method, f"/v1/kv/{name}?timeout_ms={TIMEOUT_MS}", body, headers)
        except ConnectionRefusedError:
            return None
        except OSError as error:
            door.problems.append(repr(error))
            return UNKNOWN
        if response.status < 300:
            return OK
        door.problems.append(response.text)
        if response.json()["outcome"] != "not_applied":
            return UNKNOWN
        if response.status in (404, 409):
            return REFUSED
        assert response.status >= 421, (method, name, site, response)
        return None


# One turn of a client. Returns the seconds until its next turn.
Step = Callable[[Client], float]


class Roaming:
    """Some keys of one bucket, and the history of each."""

    bucket = ""
    # For `atoll bucket set`.
    properties: Sequence[str] = ()
    # The kinds of writes that a run must have, or the check would be empty.
    verbs: Sequence[str] = ()
    # A change that leaves the value as it is.
    empty_change: object = None

    def __init__(self, world: World, clients: Sequence[Client]) -> None:
        self.world = world
        self.clients = clients
        self.histories: dict[str, list[Event]] = {}

    def steps(self) -> list[Step]:
        """One for each client."""
        raise NotImplementedError

    def read(self, client: Client, site: str, name: str) -> tuple[Event, dict[str, str]]:
        """Also records the read."""
        read, context = client.read(site, name)
        self.histories[name].append(read)
        return read, context

    def change_all(self, client: Client) -> None:
        """A duplicate whose first attempt is no longer listed is found by the next change at a host that remembers it."""
        for name, site in itertools.product(self.histories, self.world.sites):
            if self.empty_change:
                assert client.write(site, "POST", name, self.empty_change).outcome == OK

    @staticmethod
    def check(history: list[Event]) -> Verdict:
        """What is wrong with one key."""
        raise NotImplementedError


class Counters(Roaming):
    """Both regions increment busy counters. A job takes the counts from each: it reads the counter, and later resets it with that context, in either region.

    Each increment is either in one count that the job has taken, or in the counter."""

    bucket = "views"
    verbs = ("add", "take")
    empty_change: object = {"increment": 0}
    RESETS: Mapping[str, tuple[str, object]] = {"views/deleted": ("DELETE", None), "views/assigned": ("POST", {"set": 0})}
    PAUSE_S = 0.35

    def steps(self) -> list[Step]:
        self.histories = {name: [] for name in self.RESETS}
        counting = [self._counting(site, name) for site in self.world.sites for name in self.histories]
        return counting + [self._job(name) for name in self.RESETS]

    def _counting(self, site: str, name: str) -> Step:
        def step(client: Client) -> float:
            write = client.write(site, "POST", name, {"increment": 1})
            assert write.outcome == OK, (name, write, client.doors[write.site].problems[-1:])
            self.histories[name].append(write._replace(verb="add", value=1))
            return self.PAUSE_S

        return step

    def _is_countable(self, name: str) -> bool:
        is_doubted = any(of == name and at >= self.world.met for client in self.clients for of, at in client.doubts)
        return self.world.is_countable and not is_doubted

    def _sites_with(self, resets: list[tuple[str, Event]]) -> list[str]:
        """Those that have applied all these resets. A read elsewhere would take the same increments again."""
        if any(write.outcome == UNKNOWN for _, write in resets):
            return []
        recent = [(read_at, write.site) for read_at, write in resets if write.ended >= self.world.met]
        return [site for site in self.world.sites if all(sites == (site, site) for sites in recent)]

    def _job(self, name: str) -> Step:
        method, body = self.RESETS[name]
        pending: list[tuple[Event, dict[str, str]]] = []
        # With the sites of their reads.
        resets: list[tuple[str, Event]] = []

        def step(client: Client) -> float:
            if pending:
                read, context = pending.pop()
                site = self.world.other(read.site) if client.random.random() < 0.3 else read.site
                write = client.write(site, method, name, body, context)
                self.histories[name].append(write._replace(verb="take", value=read.value))
                if write.outcome != REFUSED:
                    resets.append((read.site, write))
            elif self._is_countable(name) and (sites := self._sites_with(resets)):
                read, context = client.read(client.random.choice(sites), name, "all")
                if read.value and self._is_countable(name):
                    pending.append((read, context))
            return client.random.uniform(0.5, 7)

        return step

    @staticmethod
    def check(history: list[Event]) -> Verdict:
        verdict = Verdict()
        takes = [event for event in history if event.verb == "take"]
        left = sum(event.value for event in history if event.verb == "add") - sum(take.value for take in takes if take.outcome == OK)
        allowed = [left, *(left - take.value for take in takes if take.outcome == UNKNOWN)]
        last_write = max(event.ended for event in history if event.verb != "read")
        for read in (event for event in history if event.verb == "read" and event.met > last_write):
            if (count := read.value or 0) not in allowed:
                verdict["counted too often" if count > left else "lost"] = abs(count - left)
        return verdict


class Carts(Roaming):
    """Both regions add pieces and notes to carts with a TTL, and remove what a read in either region has shown.

    The pieces of a line are different powers of four, so a quantity names them, and shows a piece that counts twice."""

    bucket = "baskets"
    verbs = ("add", "remove")
    properties = ("--ttl-s", "90s")
    empty_change: object = {"update": {"views": {"increment": 0}}}
    KEYS, LINES, PIECES = 4, 3, 30
    PAUSE_S = 0.6

    def steps(self) -> list[Step]:
        self.histories = {f"{self.bucket}/{number}": [] for number in range(self.KEYS)}
        self.numbers = {name: itertools.count() for name in self.histories}
        return [lambda client, site=site: self._step(client, site) for site in self.world.sites]

    @classmethod
    def items(cls, cart: dict | None) -> dict[str, int]:
        """How often a cart has each piece and note."""
        found = dict.fromkeys((cart or {}).get("notes", []), 1)
        for line, quantity in (cart or {}).get("lines", {}).items():
            digits = {f"{line} {piece}": quantity >> 2 * piece & 3 for piece in range(cls.PIECES + 1)}
            found |= {item: count for item, count in digits.items() if count}
        return found

    def _step(self, client: Client, site: str) -> float:
        name = client.random.choice(list(self.histories))
        if client.random.random() < 0.8:
            self._add(client, site, name)
        else:
            self._remove(client, site, name)
        return self.PAUSE_S

    def _add(self, client: Client, site: str, name: str) -> None:
        number = next(self.numbers[name])
        if client.random.random() < 0.2:
            item = f"note-{number}"
            change: dict = {"notes": {"add": [item]}}
        else:
            line = f"line-{number // (self.LINES * self.PIECES)}-{number % self.LINES}"
            piece = number // self.LINES % self.PIECES
            item = f"{line} {piece}"
            change = {"lines": {"update": {line: {"increment": 4**piece}}}}
        write = client.write(site, "POST", name, {"update": change})
        assert write.outcome == OK, (name, write, client.doors[write.site].problems[-1:])
        self.histories[name].append(write._replace(verb="add", value=item))

    def _remove(self, client: Client, site: str, name: str) -> None:
        """Removes a line and a note, or the whole cart."""
        read, context = self.read(client, site, name)
        cart = read.value or {}
        if not cart.get("lines"):
            return
        if client.random.random() < 0.15:
            write = client.write(client.any_site(), "DELETE", name, None, context)
        else:
            line = client.random.choice(list(cart["lines"]))
            cart = {"lines": {line: cart["lines"][line]}, "notes": cart.get("notes", [])[:1]}
            change = {"lines": {"drop": [line]}, "notes": {"remove": cart["notes"]}}
            write = client.write(client.any_site(), "POST", name, {"update": change}, context)
        self.histories[name].append(write._replace(verb="remove", value=set(self.items(cart))))

    @staticmethod
    def check(history: list[Event]) -> Verdict:
        """Checks every read, because a later removal would hide an item that has returned."""
        adds = {event.value: event for event in history if event.verb == "add"}
        removals = [event for event in history if event.verb == "remove" and event.outcome != REFUSED]
        wrong = set[tuple[str, str]]()
        for read in (event for event in history if event.verb == "read"):
            found = Carts.items(read.value)
            arrived = {item for item, add in adds.items() if add.ended < read.met}
            gone = {item for removal in removals if removal.outcome == OK and removal.ended < read.met for item in removal.value}
            may_be_gone = {item for removal in removals if removal.began < read.ended for item in removal.value}
            wrong |= {("lost", item) for item in arrived - may_be_gone - found.keys()}
            wrong |= {("resurrected", item) for item in gone & found.keys()}
            wrong |= {("counted too often", item) for item in arrived if found.get(item, 0) > 1}
            wrong |= {("never added", item) for item in found.keys() - adds.keys()}
        return Verdict(f"{kind}: {item}" for kind, item in wrong)


class Sessions(Roaming):
    """Each user saves a session in one region, renews it in the other, and stays away until the expiry of the save has passed.

    A region shows the last save that it has, for a TTL after the last save or renewal that it has."""

    bucket = "logins"
    verbs = ("save", "renew")
    TTL_S, TOUCH_INTERVAL_S = 40, 2
    properties = ("--delete-wins", "--ttl-s", f"{TTL_S}s", "--touch-interval-s", f"{TOUCH_INTERVAL_S}s")
    # A skipped touch loses up to the interval, and expiry is accurate to a second.
    PROMISED_S = TTL_S - TOUCH_INTERVAL_S - 1
    USERS = 16

    def steps(self) -> list[Step]:
        return [self._user(number) for number in range(self.USERS)]

    def _user(self, number: int) -> Step:
        home = list(self.world.sites)[number % 2]
        away = self.world.other(home)
        # What the user does, where, and the least and most seconds until the next visit.
        visits = itertools.cycle((("save", home, 9, 14), ("renew", away, self.TTL_S - 8, self.TTL_S - 6), ("renew", away, 1, 4)))
        names = (f"{self.bucket}/{number}-{login}" for login in itertools.count())
        saves = itertools.count()
        name = ""

        def step(client: Client) -> float:
            nonlocal name
            # The region that has the last renewal knows whether the session has expired.
            if not name or self.read(client, self._last_site(name), name)[0].value is None:
                name = next(names)
                login = client.write(home, "PUT", name, next(saves))
                assert login.outcome == OK, (name, login)
                self.histories[name] = [login._replace(verb="save")]
                return client.random.uniform(1, self.TTL_S / 2)
            verb, site, *pause_s = next(visits)
            read, context = self.read(client, site, name)
            if read.value is None:
                return 3
            write = client.write(site, "PUT", name, next(saves), context) if verb == "save" else client.write(site, "PATCH", name)
            self.histories[name].append(write._replace(verb=verb))
            return client.random.uniform(*pause_s)

        return step

    def _last_site(self, name: str) -> str:
        return [event for event in self.histories[name] if event.verb != "read" and event.outcome == OK][-1].site

    @staticmethod
    def check(history: list[Event]) -> Verdict:
        verdict = Verdict()
        writes = [event for event in history if event.verb != "read" and event.outcome == OK]
        # A refused save or renewal has found no session.
        for visit in (event for event in history if event.verb == "read" or event.outcome == REFUSED):
            known = [write for write in writes if write.ended < (visit.began if write.site == visit.site else visit.met)]
            if visit.outcome == REFUSED or visit.value is None:
                verdict["ended"] += any(visit.ended < write.began + Sessions.PROMISED_S for write in known)
            else:
                verdict["lost"] += any(write.verb == "save" and write.value > visit.value for write in known)
        return verdict


ALL = (Counters, Carts, Sessions)
