"""Workloads in which two sites write the same keys, and their checks. Each site has one client for each workload, who reads before each write."""

import collections
import dataclasses
import hashlib
import itertools
import json
import math
import random
import re
import time
import uuid
from collections.abc import Sequence

from tests.chaos import merging
from tests.chaos.sites import TIMEOUT_MS, Site
from tests.chaos.workloads import OK, UNKNOWN, Door, Verdict
from tests.support.harness import eventually

Cuts = Sequence[tuple[float, float]]


@dataclasses.dataclass
class Write:
    """A put or an add of `value`, or else a removal. `saw` is what the read before it has shown.

    Its outcome is unknown until it is acknowledged, and again if it may have been lost with its site."""

    site: str
    value: str | None
    saw: Sequence[str] = ()
    began: float = dataclasses.field(default_factory=time.monotonic)
    ended: float = math.inf
    outcome: str = UNKNOWN
    # The products that it takes out of a cart.
    drops: Sequence[str] = ()
    # All disks of both sites had it before the load began.
    is_everywhere: bool = False


def is_within(cuts: Cuts, began: float, ended: float) -> bool:
    """True if the line was cut for all this time."""
    return any(cut <= began and ended <= healed for cut, healed in cuts)


class Client:
    """Repeats each request until it is answered, a write under one name. It notes each failure at its site."""

    PATIENCE_S = 60

    def __init__(self, site: Site, seed: str = "") -> None:
        self.site, self.door, self.random = site, Door(site.hosts), random.Random(seed)

    def failed(self, why: object) -> None:
        """Ends the client if its site is lost."""
        if self.site.is_lost:
            raise SiteLost
        self.site.failures.append((time.monotonic(), str(why)))

    def read(self, name: str) -> tuple[list[str], dict[str, str]]:
        """The values of `bucket/key`, and the header that replaces them."""
        path = f"/v1/kv/{name}?timeout_ms={TIMEOUT_MS}"
        values, headers = eventually(f"GET {path}", lambda: self.door.read(path) or self.failed(f"GET {path}"), self.PATIENCE_S)
        return sorted(value.decode() for value in values), {header: headers[header] for header in headers.keys() & {"x-atoll-context"}}

    def write(self, method: str, name: str, body: str | None, context: dict[str, str]) -> None:
        """Returns once it is acknowledged."""
        path, headers = f"/v1/kv/{name}?timeout_ms={TIMEOUT_MS}", context | {"Idempotency-Key": str(uuid.uuid4())}

        def attempt() -> bool | None:
            outcome, _ = self.door.write(method, path, body, headers)
            headers["X-Atoll-Repeated"] = "true"
            return outcome == OK or self.failed(f"{method} {path}: {outcome} {self.door.problems[-1:]}")

        eventually(f"{method} {path}", attempt, self.PATIENCE_S)


class SiteLost(Exception):
    """A request has failed at a site that is no more."""


class Shared:
    """Some keys of one round, and all their writes."""

    bucket, KEYS = "", 0

    def __init__(self, tag: str, site: Site) -> None:
        self.writes: dict[str, list[Write]] = {f"{self.bucket}/{tag}{number}": [] for number in range(self.KEYS)}
        self.numbers = itertools.count()

    def names(self) -> list[str]:
        """All records that it uses, as `bucket/key`."""
        return list(self.writes)

    def fill(self, client: Client, name: str) -> None:
        """Gives a key something that later writes can take away."""
        self.step(client, name)

    def read(self, client: Client, name: str) -> list[str]:
        """What a key has at the site of the client."""
        return client.read(name)[0]

    def step(self, client: Client, name: str) -> None:
        """Replaces or deletes what a read shows."""
        saw, context = client.read(name)
        value = None if saw and client.random.random() < 0.3 else f"{client.site.name}-{next(self.numbers)}"
        self._write(client, name, Write(client.site.name, value, saw), "PUT" if value else "DELETE", context)

    def _write(self, client: Client, name: str, write: Write, method: str, context: dict[str, str]) -> None:
        self.writes[name].append(write)
        client.write(method, name, write.value, context)
        write.ended, write.outcome = time.monotonic(), OK

    @staticmethod
    def seen(theirs: list[Write], ours: list[Write]) -> int:
        """How many of their writes of a key our reads have shown, from the first on. Each of their writes includes the earlier ones."""
        values = {value for write in ours for value in write.saw}
        return max((number for number, write in enumerate(theirs, 1) if write.value in values), default=0)

    @classmethod
    def after_loss(cls, writes: list[Write], site: str, cut: float) -> list[Write]:
        """The writes of a key once `site` is lost. Those after the cut are gone. Earlier ones may be, unless the other site has seen them."""
        ours, theirs = [write for write in writes if write.site != site], [write for write in writes if write.site == site and write.began < cut]
        seen = cls.seen(theirs, ours)
        return ours + [dataclasses.replace(write, outcome=OK if write.is_everywhere or number < seen else UNKNOWN) for number, write in enumerate(theirs)]

    @staticmethod
    def check(writes: list[Write], stored: list[str], cuts: Cuts) -> Verdict:
        """What is wrong with the values of one key."""
        raise NotImplementedError


class Notes(Shared):
    """Plain values. A key has exactly those that no write has replaced."""

    bucket, KEYS = "notes", 16

    @staticmethod
    def check(writes: list[Write], stored: list[str], cuts: Cuts) -> Verdict:
        sure = [write for write in writes if write.outcome == OK]
        needed = {write.value for write in sure} - {None} - {value for write in writes for value in write.saw}
        allowed = {write.value for write in writes} - {value for write in sure for value in write.saw}
        return Verdict({"lost": len(needed - set(stored)), "resurrected": len(set(stored) - allowed)})


class Latest(Shared):
    """A last-write-wins bucket. All hosts have one clock, so a key has a write after which no other began."""

    bucket, KEYS = "latest", 8
    # Hosts stamp whole milliseconds.
    STAMP_S = 0.002

    @staticmethod
    def check(writes: list[Write], stored: list[str], cuts: Cuts) -> Verdict:
        last = max((write for write in writes if write.outcome == OK), key=lambda write: write.began)
        allowed = [[write.value] if write.value else [] for write in writes if write.ended + Latest.STAMP_S >= last.began]
        return Verdict({"lost" if last.value else "resurrected": int(stored not in allowed)})


class Counters(Shared):
    """Each increment counts once."""

    bucket, KEYS = "counters", 4

    def step(self, client: Client, name: str) -> None:
        self._write(client, name, Write(client.site.name, '{"increment":1}', self.read(client, name)), "POST", {})

    @staticmethod
    def seen(theirs: list[Write], ours: list[Write]) -> int:
        return max((int(count) - own for own, write in enumerate(ours) for count in write.saw), default=0)

    @staticmethod
    def check(writes: list[Write], stored: list[str], cuts: Cuts) -> Verdict:
        return merging.Counters.check([("key", write.outcome) for write in writes], {"key": stored})


class Carts(Shared):
    """Customers of examples/shop. Each logs in at one site, and then adds, removes and checks out at both. A cart reads as a list of its pieces.

    A removal takes the earlier adds of its own site, and those that were everywhere. It leaves those that cannot have reached it.
    Other adds may or may not have arrived in time. So the check is exact for what happens during a cut."""

    bucket, KEYS = "shop-carts", 6
    PRODUCTS = ("book", "coffee", "pen", "plant")

    def __init__(self, tag: str, site: Site) -> None:
        super().__init__(tag, site)
        self.cookies = {name: site.visit("/login", form={"user": name.split("/")[1]})[2] for name in self.writes}
        assert all(self.cookies.values()), f"a login has failed at {site.name}"

    def names(self) -> list[str]:
        return [*self.writes, *(f"sessions/{hashlib.sha256(cookie.split('=')[1].encode()).hexdigest()}" for cookie in self.cookies.values())]

    def fill(self, client: Client, name: str) -> None:
        for product in client.random.sample(self.PRODUCTS, 2):
            self._send(client, name, Write(client.site.name, product), "/add", {"product": product, "request": uuid.uuid4().hex})

    def read(self, client: Client, name: str) -> list[str]:
        def page() -> str | None:
            status, text, _ = client.site.visit("/", self.cookies[name])
            return text if status == 200 else client.failed(f"the page of {name}: {status}")

        text = eventually(f"the page of {name}", page, client.PATIENCE_S)
        assert "Your cart" in text, f"the session of {name} is lost at {client.site.name}"
        return sorted(product for count, product in re.findall(r"(\d+) × (\w+)", text) for _ in range(int(count)))

    def step(self, client: Client, name: str) -> None:
        site, saw, luck, product = client.site.name, self.read(client, name), client.random.random(), client.random.choice(self.PRODUCTS)
        if saw and luck < 0.03:
            self._send(client, name, Write(site, None, saw, drops=self.PRODUCTS), "/checkout", {"shown": json.dumps(collections.Counter(saw))})
        elif product in saw and luck < 0.25:
            self._send(client, name, Write(site, None, saw, drops=[product]), "/remove", {"line": product})
        else:
            self._send(client, name, Write(site, product, saw), "/add", {"product": product, "request": uuid.uuid4().hex})

    def _send(self, client: Client, name: str, write: Write, path: str, form: dict[str, str]) -> None:
        """The shop repeats its calls itself. It refuses a checkout with 409 if the cart has changed since the page."""
        self.writes[name].append(write)
        status, _, _ = client.site.visit(path, self.cookies[name], form)
        if status == 409:
            write.drops = ()
        if status in (200, 303, 409):
            write.ended, write.outcome = time.monotonic(), OK
        else:
            client.failed(f"{path} of {name}: {status}")

    @staticmethod
    def seen(theirs: list[Write], ours: list[Write]) -> int:
        # Pieces have no names. A page with more of a product than we have added shows at least so many of their adds.
        seen = 0
        for own, write in enumerate(ours):
            more = collections.Counter(write.saw) - collections.Counter(earlier.value for earlier in ours[:own])
            for product, count in more.items():
                seen = max([seen, *[number for number, add in enumerate(theirs, 1) if add.value == product][:count]])
        return seen

    @staticmethod
    def check(writes: list[Write], stored: list[str], cuts: Cuts) -> Verdict:
        def takes(drop: Write, add: Write) -> bool:
            return drop.outcome == OK and add.ended < drop.began and (add.site == drop.site or add.is_everywhere)

        def may_take(drop: Write, add: Write) -> bool:
            return add.began < drop.ended and (add.site == drop.site or not is_within(cuts, add.began, drop.ended))

        least, most, found = collections.Counter(), collections.Counter(), collections.Counter(stored)
        for add in (write for write in writes if write.value):
            drops = [write for write in writes if add.value in write.drops]
            least[add.value] += add.outcome == OK and not any(may_take(drop, add) for drop in drops)
            most[add.value] += not any(takes(drop, add) for drop in drops)
        return Verdict({"lost": (least - found).total(), "resurrected": (found - most).total()})


ALL = (Notes, Latest, Counters, Carts)
