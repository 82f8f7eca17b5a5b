"""A shop's cluster and the routine steps of its operator, as the manual gives them. No step is a fault."""

import itertools
import json
import random
import shutil
import threading
import time
from pathlib import Path

from tests.chaos.workloads import OK, REFUSED, Door
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json, request

HOSTS_MAX = 6
# Every new host gets an address of its own.
ADDRESSES = 16
KEYS = 12
BUCKETS = ("carts", "sessions")
# A load balancer needs this long to stop sending requests to a host.
DRAIN_S = 0.5


class Site(Hosts):
    """Hosts that come and go."""

    def __init__(self, binary, size):
        super().__init__(binary, size, partitions=16)
        self.spacing = min(size, 3)
        self.running = list(range(1, size + 1))
        self.unused = list(range(size + 1, ADDRESSES + 1))
        self.away = None

    def numbers(self):
        return [k for k in self.running if k != self.away]

    def _network(self):
        running, self.running = self.running, self.running + self.unused
        super()._network()
        self.running = running

    def __exit__(self, *error):
        self.running, self.away = range(1, ADDRESSES + 1), None
        super().__exit__(*error)

    def atoll(self, *args, check=True):
        return super().atoll(*args, endpoint=self.numbers()[0], check=check)

    def health(self, k):
        return get_json(f"{self.url(k)}/v1/cluster/health")

    def drain(self, k):
        self.away = k
        time.sleep(DRAIN_S)


class Shop:
    """Visitors who fill carts, and save, renew and end sessions. It knows what each key may show."""

    def __init__(self, site):
        self.site, self.door = site, Door(site)
        # For a session, its possible values, with None for a logout. For a cart, its certain and its possible items.
        self.sessions = {key: {None} for key in range(KEYS)}
        self.carts = {key: (set(), set()) for key in range(KEYS)}
        self.turn, self.is_over = threading.Lock(), threading.Event()
        self.thread = threading.Thread(target=self.work)

    def work(self):
        for number in itertools.count():
            if self.is_over.wait(0.02):
                return
            with self.turn:
                if self.site.numbers():
                    self.visit(number)

    def visit(self, number):
        key, item = number % KEYS, str(number)
        outcome, _ = self.door.write("POST", f"/v1/kv/carts/{key}", f'{{"add":["{item}"]}}')
        certain, possible = self.carts[key]
        if outcome != REFUSED:
            (certain if outcome == OK else possible).add(item)
        value = None if number % 5 == 4 else item
        outcome, _ = self.door.write("PUT" if value else "DELETE", f"/v1/kv/sessions/{key}", value)
        if outcome == OK:
            self.sessions[key] = {value}
        elif outcome != REFUSED:
            self.sessions[key].add(value)

    def take_failures(self):
        with self.turn:
            failures, self.door.problems = self.door.problems, []
        return failures

    def check(self):
        """Every host shows all that was acknowledged, and nothing else."""
        with self.turn:
            for key, k in zip(range(KEYS), itertools.cycle(self.site.numbers())):
                cart, session = (request("GET", f"{self.site.url(k)}/v1/kv/{bucket}/{key}?r=all") for bucket in BUCKETS)
                assert {cart.status, session.status} <= {200, 404}, (k, cart.text, session.text)
                certain, possible = self.carts[key]
                items = set(cart.json()) if cart.status == 200 else set()
                assert certain <= items <= certain | possible, f"cart {key} lacks {certain - items}, and has {items - certain - possible}"
                value = session.text if session.status == 200 else None
                assert value in self.sessions[key], f"session {key} shows {value}, not one of {self.sessions[key]}"


def failed_requests(site, k, tag):
    """Sends every kind of request through host `k`. Returns those that fail."""
    failed = []
    for key in range(KEYS):
        cart, session = (f"{site.url(k)}/v1/kv/{bucket}/probe-{tag}-{k}-{key}" for bucket in BUCKETS)
        steps = [
            ("GET", session, None, 404), ("PUT", session, "dana", 204), ("GET", session, None, 200), ("PATCH", f"{session}?ttl_s=600", None, 204),
            ("DELETE", session, None, 204), ("POST", cart, '{"add":["pen"]}', 204), ("POST", cart, '{"remove":["pen"]}', 204), ("DELETE", cart, None, 204),
        ]  # fmt: skip
        for method, url, body, status in steps:
            response = request(method, url, body, timeout=30)
            if response.status != status:
                failed.append(f"{method} {url}: {response.status} {response.text}")
    listings = [request("GET", f"{site.url(k)}/v1/kv/{bucket}", timeout=30) for bucket in BUCKETS]
    return failed + [f"GET /kv/{bucket}: {listing.text}" for bucket, listing in zip(BUCKETS, listings, strict=True) if listing.status != 200]


def sentence_for(bucket, said):
    """The sentence of the health that concerns `bucket`. It is empty if all requests succeed."""
    named = [sentence for sentence in said if bucket in sentence.partition(":")[0]]
    return next(iter(named + [sentence for sentence in said if sentence.startswith("in all ")]), "")


class Day:
    """The steps. Each returns True if the manual lets requests fail during it."""

    def __init__(self, site, new_binary, seed):
        self.site, self.new, self.random = site, str(new_binary), random.Random(seed)
        self.copies = dict.fromkeys(BUCKETS, site.spacing)
        self.is_finalized = site.binary == self.new
        self.probes = itertools.count()
        site.atoll("bucket", "set", "sessions", "--delete-wins", "--ttl-s", "1h")

    def possible_steps(self):
        site, factors = self.site, [self.site.spacing, *self.copies.values()]
        size, has_address = len(site.running), bool(site.unused)
        is_possible = {
            self.restart_one: True,
            self.restart_all: True,
            self.upgrade: site.binary != self.new,
            self.finalize: site.binary == self.new and not self.is_finalized,
            self.join: size < HOSTS_MAX and has_address,
            self.leave: size > max(factors),
            self.replace: has_address,
            self.replace_lost: min(factors) > 1,
            self.change_copies: size > 1,
            self.raise_replicas: size >= 3 and self.is_finalized,
            self.change_ttl: True,
            self.back_up_and_restore: True,
        }
        return [step for step, possible in is_possible.items() if possible]

    def survives_an_outage(self):
        return min(self.copies.values()) >= 3

    def compare_health(self):
        """Health names failures exactly if there are some. A host may need a moment to notice a change."""
        for k in self.site.numbers():

            def agrees(k=k):
                said = self.site.health(k).get("request_failures", [])
                failed = failed_requests(self.site, k, next(self.probes))
                for bucket in BUCKETS:
                    own = [failure for failure in failed if f"/kv/{bucket}" in failure]
                    assert bool(own) == ("fail" in sentence_for(bucket, said)), f"host {k} says {said}, and {bucket} gets {own[:3]}"
                return True

            eventually("health agrees with the requests", agrees, 20, tolerated=(AssertionError, OSError))

    def come_to_rest(self):
        def is_at_rest():
            for k in self.site.numbers():
                health = self.site.health(k)
                assert health["status"] == "healthy" and not health["hints"] and not health.get("request_failures"), health
            return True

        eventually("the cluster is at rest", is_at_rest, 180, tolerated=(AssertionError, OSError))
        for k in self.site.numbers():
            failed = failed_requests(self.site, k, next(self.probes))
            assert not failed, f"the cluster is healthy, but {failed[:3]}"

    def restart(self, k, while_away=None):
        self.site.drain(k)
        self.site.stop(k)
        if while_away:
            while_away()
        self.site.start(k)
        self.site.ready(k)
        self.site.away = None

    def restart_one(self):
        self.restart(self.random.choice(self.site.running), self.compare_health)
        return not self.survives_an_outage()

    def restart_all(self):
        for action in (self.site.stop, self.site.start, self.site.ready):
            for k in self.site.running:
                action(k)
        return True

    def upgrade(self):
        self.site.binary = self.new
        for k in self.site.running:
            self.restart(k)
            self.come_to_rest()
        return not self.survives_an_outage()

    def finalize(self):
        eventually("the upgrade is finalized", lambda: self.site.atoll("upgrade", "finalize", "--yes"), tolerated=(AssertionError,))
        self.is_finalized = True
        return False

    def add(self, *command):
        """Starts a new host, and runs `command` with its name."""
        k = self.site.unused.pop(0)
        self.site.start(k)
        self.site.atoll(*command, f"host-{k}", "--wait", "--timeout-s", "120")
        self.site.ready(k)
        self.site.running.append(k)

    def remove(self, k):
        self.site.atoll("leave", f"host-{k}", "--wait", "--timeout-s", "240")
        self.site.drain(k)
        self.site.stop(k)
        self.site.running.remove(k)

    def join(self):
        self.add("join")
        return False

    def leave(self):
        self.remove(self.random.choice(self.site.running))
        return False

    def replace(self):
        k = self.random.choice(self.site.running)
        self.add("replace", f"host-{k}", "--with")
        self.remove(k)
        return False

    def replace_lost(self):
        k = self.random.choice(self.site.running)
        self.site.drain(k)
        self.site.stop(k)
        shutil.rmtree(self.site.data(k))
        self.site.start(k)
        self.site.atoll("replace", f"host-{k}", "--lost", "--wait", "--timeout-s", "120")
        self.site.ready(k)
        self.site.away = None
        return not self.survives_an_outage()

    def change_copies(self):
        bucket = self.random.choice(BUCKETS)
        self.copies[bucket] = self.random.choice([n for n in range(1, min(len(self.site.running), 4) + 1) if n != self.copies[bucket]])
        self.site.atoll("bucket", "set", bucket, "--n", str(self.copies[bucket]), "--wait", "--timeout-s", "240")
        return False

    def raise_replicas(self):
        is_named = "raise-replicas" in "".join(self.site.health(self.site.running[0]).get("replica_warnings", []))
        assert is_named == (self.site.spacing < 3)
        self.site.atoll("raise-replicas", "--timeout-s", "240")
        self.site.spacing = 3
        self.copies = {bucket: max(n, 3) for bucket, n in self.copies.items()}
        for bucket, n in self.copies.items():
            assert json.loads(self.site.atoll("bucket", "get", bucket, "--json"))["props"]["n"] == n
        return False

    def change_ttl(self):
        self.site.atoll("bucket", "set", self.random.choice(BUCKETS), "--ttl-s", self.random.choice(["2h", "1d", "30d"]))
        return False

    def back_up_and_restore(self):
        backups = str(Path(self.site.folder.name) / "backups")
        self.site.atoll("backup", "--out", backups)
        self.site.atoll("restore", backups, "--yes")
        return False
