"""Workloads of changes and touches, with their checks. A request that was not acknowledged is repeated under its Idempotency-Key.

`self_test` shows each check bad histories that it must refuse.
"""

import collections
import itertools
import json
import random
import uuid

from workloads import OK, REFUSED, UNKNOWN, Door, Verdict, Workload

ATTEMPTS = 3
# So many acknowledged requests are repeated too, as if the response had been lost.
LOST_RESPONSES = 0.1

History = list[tuple]
Stored = dict[str, list[str]]


def attempts(door: Door, method: str, path: str, change: dict | None = None, at_most: int = ATTEMPTS) -> list[str]:
    """The outcomes of all attempts at one named write, each through a random router."""
    name, outcomes = {"Idempotency-Key": str(uuid.uuid4())}, []
    while len(outcomes) < at_most and (OK not in outcomes or random.random() < LOST_RESPONSES):
        outcomes.append(door.write(method, path, change and json.dumps(change), name)[0])
    return outcomes


def overall(outcomes: list[str]) -> str:
    """What the client knows after these attempts."""
    return next(outcome for outcome in (OK, UNKNOWN, REFUSED) if outcome in outcomes)


class Counters(Workload):
    """All clients increment the same counters: acknowledged <= count <= acknowledged + unknown.

    A repetition at another host counts once only within 16 increments (docs/types.md). So the counters that get repetitions stay
    that small, and one that grows without end gets none."""

    bucket = "counters"
    # Of each of the two clients. Every other turn is for the large counter.
    TURNS_PER_KEY = 16

    def step(self, client: int, door: Door, turn: int) -> None:
        key, at_most = ("large", 1) if turn % 2 else (f"k{turn // self.TURNS_PER_KEY}", ATTEMPTS)
        self.history.append((key, overall(attempts(door, "POST", self.path(key), {"increment": 1}, at_most))))

    @staticmethod
    def check(history: History, stored: Stored) -> Verdict:
        verdict, sent = Verdict(), collections.Counter(history)
        for key, values in stored.items():
            (count,) = map(int, values or ["0"])
            verdict["lost"] += max(0, sent[key, OK] - count)
            verdict["counted too often"] += max(0, count - sent[key, OK] - sent[key, UNKNOWN])
        return verdict


class Members(Workload):
    """All clients add members to the same sets, each member once, and remove those whose add was acknowledged.

    A remove also takes an attempt at the add that it has not seen, within 64 adds (docs/types.md). So the sets stay that small."""

    bucket = "members"
    # Up to three hosts take each add.
    ADDS_PER_KEY = 64 // 3

    def __init__(self, hosts: object, tag: object):
        self.removable: collections.deque[tuple[str, str]] = collections.deque()
        self.adds = itertools.count()
        super().__init__(hosts, tag)

    def step(self, client: int, door: Door, turn: int) -> None:
        # One client removes, so that none finds the queue emptied by another.
        is_remove = client == 0 and turn % 2 == 1 and len(self.removable) > 0
        key, member = self.removable.pop() if is_remove else (f"k{next(self.adds) // self.ADDS_PER_KEY}", f"{client}-{turn}")
        verb = "remove" if is_remove else "add"
        outcomes = attempts(door, "POST", self.path(key), {verb: [member]})
        self.history.append((key, verb, member, overall(outcomes)))
        if verb == "add" and OK in outcomes:
            self.removable.append((key, member))

    @staticmethod
    def check(history: History, stored: Stored) -> Verdict:
        verdict = Verdict()
        there = {(key, member) for key, values in stored.items() for value in values for member in json.loads(value)}
        added, removed = ({(key, member): outcome for key, of, member, outcome in history if of == verb} for verb in ("add", "remove"))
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


ALL = (Counters, Members, Sessions)


def self_test() -> None:
    """Each case has a history, the values of its key, and what is wrong, if anything."""
    assert [overall(outcomes) for outcomes in ([UNKNOWN, OK], [UNKNOWN, REFUSED], [REFUSED])] == [OK, UNKNOWN, REFUSED]
    counted = [(OK,), (OK,), (UNKNOWN,), (REFUSED,)]
    added, touched = ("add", "a", OK), [("login", OK), ("touch", OK)]
    for workload, history, values, wrong in (
        (Counters, counted, ["2"], None),
        (Counters, counted, ["3"], None),
        (Counters, counted, ["1"], "lost"),
        (Counters, counted[1:], [], "lost"),
        (Counters, counted, ["4"], "counted too often"),
        (Members, [added], ['["a"]'], None),
        (Members, [added], ["[]"], "lost"),
        (Members, [added, ("remove", "a", OK)], ["[]"], None),
        (Members, [added, ("remove", "a", OK)], ['["a"]'], "resurrected"),
        (Members, [added, ("remove", "a", UNKNOWN)], ["[]"], None),
        (Members, [added, ("remove", "a", UNKNOWN)], ['["a"]'], None),
        (Members, [added, ("remove", "a", REFUSED)], ["[]"], "refused but applied"),
        (Members, [("add", "a", REFUSED)], ['["a"]'], "refused but applied"),
        (Sessions, touched, ["user"], None),
        (Sessions, touched, [], "lost"),
        (Sessions, [*touched, ("logout", REFUSED)], [], "lost"),
        (Sessions, [*touched, ("logout", UNKNOWN)], [], None),
        (Sessions, [*touched, ("logout", OK)], [], None),
        (Sessions, [*touched, ("logout", OK), ("touch", OK)], ["user"], "resurrected"),
        (Sessions, [("login", REFUSED)], ["user"], "refused but applied"),
    ):
        found = workload.check([("k", *write) for write in history], {"k": values})
        assert +found == ({wrong: 1} if wrong else {}) and found.is_good() == (not wrong), (workload, history, values, found)
