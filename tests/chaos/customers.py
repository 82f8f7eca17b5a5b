"""The workload of `test_aged.py`: customers of a shop, who know nothing of faults. Each has a cart, a wish list, a note and a session, and all count
their page views in one map. A customer mostly reaches the same host, and sometimes acts on a page that was opened days ago."""

import itertools
import json
import random
import uuid
from collections.abc import Sequence
from typing import NamedTuple

from tests.chaos.aging import DAY_S, Host, Regions
from tests.chaos.merging import ATTEMPTS, overall
from tests.chaos.reference import CARTS, LIFE_DAYS, LISTS, NOTES, SESSIONS, VIEWS, History, Op
from tests.chaos.workloads import OK, REFUSED, UNKNOWN, Door

TTL_S = LIFE_DAYS * DAY_S + DAY_S // 2
ARTICLES = [f"article-{number}" for number in range(20)]
LIST_ITEMS = 12
SESSION = "session"


class Page(NamedTuple):
    """What a read has shown."""

    tokens: list[str]
    context: str | None


def tokens_of(bucket: str, values: Sequence[bytes]) -> list[str]:
    """The tokens in the values of a key. The increments of a line in a cart are different powers of two, so its quantity names them."""
    if bucket in (NOTES, SESSIONS):
        return sorted(value.decode() for value in values)
    (value,) = map(json.loads, values or [b"{}"])
    if bucket == CARTS:
        return sorted(f"{line}+{bit}" for line, quantity in value.items() for bit in range(64) if quantity >> bit & 1)
    return sorted(value)


class Customer:
    """`histories` has the operations of all customers, by `bucket/key`."""

    def __init__(self, name: str, regions: Regions, histories: dict[str, History], seed: int) -> None:
        self.name, self.regions, self.histories, self.random = name, regions, histories, random.Random(f"{seed}-{name}")
        self.home = self.host = self.random.choice(regions.hosts)
        self.keys = dict.fromkeys((CARTS, LISTS, NOTES), name) | {VIEWS: "by-article", SESSIONS: ""}
        self.pages: dict[str, Page] = {}
        self.numbers = itertools.count()
        # The number of increments of each line of the cart.
        self.lines: dict[str, int] = {}
        self.eagerness = self.random.uniform(0.3, 1)

    def live_a_day(self) -> None:
        """Visits the shop up to three times."""
        for _ in range(self.random.randint(1, 3) if self.random.random() < self.eagerness else 0):
            self.host = self.home if self.random.random() < 0.6 else self.random.choice(self.regions.hosts)
            self.use_session()
            articles = self.random.sample(ARTICLES, 3)
            self.write(VIEWS, "POST", {"update": {article: {"increment": 1} for article in articles}}, self.op("count", adds=articles))
            for activity, chance in ((self.use_cart, 0.8), (self.use_list, 0.7), (self.use_note, 0.5)):
                if self.random.random() < chance:
                    activity()

    def use_session(self) -> None:
        """A session is renewed by a touch, or by writing all of it again. Its cookie may be used after the logout."""
        page = self.read(SESSIONS) if self.keys[SESSIONS] else Page([], None)
        luck = self.random.random()
        if page is None:
            return
        if luck < 0.15 and self.keys[SESSIONS]:
            self.write(SESSIONS, "DELETE", None, self.op("logout", removes=[SESSION]))
        elif not page.tokens:
            self.keys[SESSIONS] = self.new(self.name)
            self.write(SESSIONS, "PUT", SESSION, self.op("login", adds=[SESSION], extends=True))
        elif luck < 0.4:
            self.write(SESSIONS, "PUT", SESSION, self.op("save", extends=True), page)
        else:
            self.write(SESSIONS, "PATCH", None, self.op("touch", extends=True))

    def use_cart(self) -> None:
        """Every write but the checkout extends the cart."""
        page, luck = self.open(CARTS), self.random.random()
        line = self.random.choice(page.tokens).split("+")[0] if page and page.tokens else None
        if line and page and luck < 0.1:
            self.write(CARTS, "DELETE", None, self.op("checkout", removes=page.tokens), page)
        elif line and page and luck < 0.25:
            shown = [token for token in page.tokens if token.startswith(f"{line}+")]
            self.write(CARTS, "POST", {"drop": [line]}, self.op("drop", removes=shown, extends=True), page)
        elif line and luck < 0.5:
            self.write(CARTS, "PATCH", None, self.op("touch", extends=True))
        else:
            line = line if line and luck < 0.75 and self.lines[line] < 62 else self.new("line")
            bit = self.lines.get(line, 0)
            self.lines[line] = bit + 1
            self.write(CARTS, "POST", {"update": {line: {"increment": 1 << bit}}}, self.op("add", adds=[f"{line}+{bit}"], extends=True))

    def use_list(self) -> None:
        """The longer the list, the more likely items are removed from it, one after the other."""
        page = self.open(LISTS)
        if page and len(page.tokens) > self.random.randrange(2, 2 * LIST_ITEMS):
            for item in self.random.sample(page.tokens, self.random.randint(1, 3)):
                self.write(LISTS, "POST", {"remove": [item]}, self.op("remove", removes=[item]), page)
        else:
            item = self.new("item")
            self.write(LISTS, "POST", {"add": [item]}, self.op("add", adds=[item]))

    def use_note(self) -> None:
        """A plain value is replaced or deleted."""
        if (page := self.open(NOTES)) is None:
            return
        if page.tokens and self.random.random() < 0.4:
            self.write(NOTES, "DELETE", None, self.op("delete", removes=page.tokens), page)
        else:
            text = self.new("text")
            self.write(NOTES, "PUT", text, self.op("put", adds=[text], removes=page.tokens), page)

    def new(self, prefix: str) -> str:
        """A name that this customer has not used yet."""
        return f"{prefix}-{next(self.numbers)}"

    def op(self, verb: str, adds: Sequence[str] = (), removes: Sequence[str] = (), extends: bool = False) -> Op:
        """An operation here and now."""
        return Op(verb, self.regions.calendar.day, self.regions.place(self.host), UNKNOWN, adds, removes, extends)

    def door(self, host: Host) -> Door:
        """A connection to one router."""
        return Door(self.regions.clusters[host.region], host.k)

    def open(self, bucket: str) -> Page | None:
        """Reads a key, or goes back to the tab that still shows it."""
        if (bucket not in self.pages or self.random.random() < 0.75) and (page := self.read(bucket)):
            self.pages[bucket] = page
        return self.pages.get(bucket)

    def read(self, bucket: str) -> Page | None:
        """`None` if the read has failed."""
        found = self.door(self.host).read(f"/v1/kv/{bucket}/{self.keys[bucket]}")
        return found and Page(tokens_of(bucket, found[0]), found[1].get("x-atoll-context"))

    def write(self, bucket: str, method: str, body: dict | str | None, op: Op, page: Page | None = None) -> None:
        """Sends a write with the context of `page`. After a failure it is repeated at a host on the same side, under its idempotency key."""
        name, headers = f"{bucket}/{self.keys[bucket]}", {"Idempotency-Key": str(uuid.uuid4())}
        self.histories.setdefault(name, History(bucket)).ops.append(op)
        if page and page.context:
            headers["X-Atoll-Context"] = page.context
        path, outcomes = f"/v1/kv/{name}" + (f"?ttl_s={TTL_S}" if op.extends else ""), []
        near = [host for host in self.regions.hosts if self.regions.place(host) == op.place]
        for host in (self.host, *self.random.choices(near, k=ATTEMPTS - 1)):
            try:
                status, _, text = self.door(host).ask(method, path, json.dumps(body) if isinstance(body, dict) else body, headers)
            except OSError as error:
                outcomes.append(REFUSED if isinstance(error, ConnectionRefusedError) else UNKNOWN)
            else:
                # A logout at another host may arrive between the read and the save.
                has_logged_out = op.verb in ("save", "touch") and any(earlier.verb == "logout" and earlier.outcome != REFUSED for earlier in self.histories[name].ops)
                is_absent = (method, status) == ("PATCH", 404) or (has_logged_out and status == 409 and json.loads(text)["code"] == "key_deleted")
                assert status < 300 or status >= 500 or is_absent, f"{method} {path} {body} at {host}: {status} {text!r}"
                outcomes.append(OK if status < 300 else REFUSED if is_absent or json.loads(text).get("outcome") == "not_applied" else UNKNOWN)
                if status < 500:
                    break
            headers["X-Atoll-Repeated"] = "true"
        op.outcome = overall(outcomes)
