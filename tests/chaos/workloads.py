"""Workloads like those of applications, with checks of what must hold of each in the end. Each workload remembers every write with its outcome;
its check compares that with what is stored when all faults are over."""

import base64
import collections
import json
import random
import sys
import threading
import time

from tests.support.http import Client

CLIENTS = 2
KEYS = 4
PAUSE_S = 0.01

# How a write ended for its client.
OK, REFUSED, UNKNOWN = "acknowledged", "refused", "unknown"


class Verdict(collections.Counter):
    """Numbers of violations, by their kind."""

    def is_good(self):
        """True if there are none."""
        return not +self


class Door:
    """Speaks to a random router at each request, or to the router of the host `only`, and remembers the longest request."""

    def __init__(self, hosts, only=None):
        self.hosts, self.only, self.links, self.longest_s = hosts, only, {}, 0.0
        # Why requests have failed, for whoever has to find out.
        self.problems = []

    def ask(self, method, path, body=None, headers=None):
        """Status, headers in lower case, body; an `OSError` if there is no answer."""
        serving = list(self.hosts.numbers())
        for gone in self.links.keys() - serving:
            self.links.pop(gone).close()
        k = self.only or random.choice(serving)
        link = self.links.setdefault(k, Client(self.hosts.address(k, 7700), timeout=10))
        began = time.monotonic()
        try:
            return link.request(method, path, body, headers)
        finally:
            # A router that is gone refuses at once; its clients go to the next one.
            self.longest_s = max(self.longest_s, time.monotonic() - began)

    def write(self, method, path, body=None, headers=None):
        """How a write ended, and the headers of its answer."""
        try:
            status, answered, text = self.ask(method, path, body, headers)
        except ConnectionRefusedError:
            return REFUSED, {}
        except OSError as error:
            self.problems.append(repr(error))
            return UNKNOWN, {}
        if status < 300:
            return OK, answered
        self.problems.append(text.decode())
        return (REFUSED if json.loads(text).get("outcome") == "not_applied" else UNKNOWN), answered

    def read(self, path, sent=None):
        """The values under a key and the headers, or None if that is not known now."""
        try:
            status, headers, body = self.ask("GET", path, headers=sent)
        except OSError as error:
            self.problems.append(repr(error))
            return None
        if status == 404:
            return [], headers
        if status == 200:
            return [body], headers
        if status != 300:
            self.problems.append(body.decode())
            return None
        siblings = json.loads(body)["siblings"]
        return [base64.b64decode(s["value_base64"]) if "value_base64" in s else s["value"].encode() for s in siblings], headers


class Workload:
    """Some clients that do the same on keys of one round, until they are to stop."""

    bucket = ""

    def __init__(self, hosts, tag):
        self.tag, self.history, self.over = tag, [], threading.Event()
        self.doors = [Door(hosts) for _ in range(CLIENTS)]
        self.threads = [threading.Thread(target=self._run, args=client) for client in enumerate(self.doors)]
        for thread in self.threads:
            thread.start()

    def stop(self):
        """Ends the load."""
        self.over.set()
        for thread in self.threads:
            thread.join()

    def path(self, key):
        """Where a key of this round is."""
        return f"/v1/kv/{self.bucket}/{self.tag}-{key}"

    def acknowledged(self):
        """Number of writes that were."""
        return sum(write[-1] == OK for write in self.history)

    def longest_s(self):
        """The longest that a client waited for an answer."""
        return max(door.longest_s for door in self.doors)

    def problems(self):
        """Some reasons for requests that have failed."""
        return [problem for door in self.doors for problem in door.problems][:5]

    def verdict(self):
        """A check of what is stored."""
        stored = {}
        for key in {write[0] for write in self.history}:
            found = None
            while found is None:
                found = self.doors[0].read(self.path(key) + "?r=all")
            stored[key] = [value.decode() for value in found[0]]
        verdict = self.check(self.history, stored)
        if not verdict.is_good():
            self._explain(stored)
        return verdict

    def _explain(self, stored):
        """Prints the first keys that are wrong, with their last writes."""
        histories = {key: [write for write in self.history if write[0] == key] for key in stored}
        for key in [key for key in stored if not self.check(histories[key], {key: stored[key]}).is_good()][:3]:
            print(f"{self.path(key)} has {stored[key]} after {[write[1:] for write in histories[key][-200:]]}", file=sys.stderr)

    def _run(self, client, door):
        turn = 0
        while not self.over.wait(PAUSE_S):
            turn += 1
            self.step(client, door, turn)

    def step(self, client, door, turn):
        """One write, with what comes before it."""
        raise NotImplementedError

    @staticmethod
    def check(history, stored):
        """A `Verdict`. `stored` has the values of each key."""
        raise NotImplementedError


class Sets(Workload):
    """Carts: read, add something, merge what others have added, write."""

    bucket = "sets"

    def condition(self, _):
        """Headers that a write has besides the context."""
        return {}

    def step(self, client, door, turn):
        key, token = f"k{random.randrange(KEYS)}", f"{client}-{turn}"
        found = door.read(self.path(key))
        if found is None:
            return
        values, headers = found
        have = {token for value in values for token in json.loads(value)}
        sent = self.condition(headers)
        if "x-atoll-context" in headers:
            sent["X-Atoll-Context"] = headers["x-atoll-context"]
        outcome, _ = door.write("PUT", self.path(key), json.dumps(sorted(have | {token})), sent)
        self.history.append((key, token, outcome))

    @staticmethod
    def check(history, stored):
        verdict = Verdict()
        there = {key: {token for value in values for token in json.loads(value)} for key, values in stored.items()}
        for key, token, outcome in history:
            verdict["lost"] += outcome == OK and token not in there[key]
            verdict["refused but applied"] += outcome == REFUSED and token in there[key]
        return verdict


class Conditional(Sets):
    """The same with optimistic locking."""

    bucket = "conditional"

    def condition(self, headers):
        return {"If-Match": headers["etag"]} if "etag" in headers else {"If-None-Match": "*"}


class Registers(Workload):
    """Sessions in a last-write-wins bucket: each has one writer, who never reads."""

    bucket = "registers"

    def step(self, client, door, turn):
        key = f"{client}-{turn % KEYS}"
        outcome, _ = door.write("PUT", self.path(key), str(turn))
        self.history.append((key, str(turn), outcome))

    @staticmethod
    def check(history, stored):
        verdict = Verdict()
        for key, values in stored.items():
            outcomes = {value: outcome for of, value, outcome in history if of == key}
            last = next((value for value in reversed(outcomes) if outcomes[value] == OK), None)
            found = values[0] if values else None
            verdict["refused but applied"] += outcomes.get(found) == REFUSED
            # A write without an answer may come late.
            verdict["lost"] += last is not None and found != last and outcomes.get(found) != UNKNOWN
        return verdict


class Deletes(Workload):
    """Objects that are deleted and made again, each by one client."""

    bucket = "deletes"

    def step(self, client, door, turn):
        key = f"{client}-{turn % KEYS}"
        found = door.read(self.path(key))
        if found is None:
            return
        context = {"X-Atoll-Context": found[1]["x-atoll-context"]} if "x-atoll-context" in found[1] else {}
        is_delete = bool(found[0]) and turn % 3 == 0
        outcome, _ = door.write("DELETE" if is_delete else "PUT", self.path(key), None if is_delete else str(turn), context)
        self.history.append((key, None if is_delete else str(turn), outcome))

    @staticmethod
    def check(history, stored):
        verdict = Verdict()
        for key, values in stored.items():
            writes = [(value, outcome) for of, value, outcome in history if of == key]
            last = max((at for at, (_, outcome) in enumerate(writes) if outcome == OK), default=-1)
            over = {value for value, outcome in writes[:max(last, 0)] if outcome == OK}
            verdict["resurrected"] += len(over & set(values))
            verdict["refused but applied"] += len({value for value, outcome in writes if outcome == REFUSED} & set(values))
            may_be_superseded = any(outcome == UNKNOWN for _, outcome in writes[last + 1:])
            verdict["lost"] += last >= 0 and writes[last][0] not in (None, *values) and not may_be_superseded
        return verdict


class Expiry(Workload):
    """Values that are good for an hour, and others for a second."""

    bucket = "expiry"
    SHORT_S = 1
    # Clocks that are within a second of each other are left alone.
    OVER_AFTER_S = 3

    def verdict(self):
        time.sleep(self.OVER_AFTER_S)
        return super().verdict()

    def step(self, client, door, turn):
        key, life_s = f"{client}-{turn}", (3600, self.SHORT_S)[turn % 2]
        outcome, _ = door.write("PUT", f"{self.path(key)}?ttl_s={life_s}", str(life_s))
        self.history.append((key, str(life_s), outcome))

    @staticmethod
    def check(history, stored):
        verdict = Verdict()
        for key, life_s, outcome in history:
            is_there = bool(stored[key])
            verdict["resurrected"] += is_there and life_s == str(Expiry.SHORT_S)
            verdict["lost"] += outcome == OK and not is_there and life_s != str(Expiry.SHORT_S)
            verdict["refused but applied"] += outcome == REFUSED and is_there
        return verdict


ALL = (Sets, Conditional, Registers, Deletes, Expiry)
