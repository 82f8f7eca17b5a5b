"""Sends the same random commands to Atoll and to a real Valkey. The replies must be equal byte for byte, errors too, except as the tables of
differential_known.py say. A failure prints the shortest sequence that it finds for it."""

import collections
import contextlib
import itertools
import random
import re
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import pytest

from tests.sessions import differential_known as known
from tests.sessions.differential_commands import RUN, Command, Step, many_keys, sequence
from tests.sessions.differential_known import Case
from tests.sessions.servers import LOOPBACK, atoll, valkey
from tests.support.harness import eventually
from tests.support.resp import OK, Connection, Reply

pytestmark = pytest.mark.sessions

STEPS = 80
# More pages than this are a SCAN that does not end.
PAGES_MAX = 10_000
QUEUED = Reply("+", b"QUEUED")
# Makes a new connection.
Server = Callable[[], Connection]


def is_refusal(reply: Reply) -> bool:
    return reply.is_error(b"UNSUPPORTED ") or reply.is_error(b"ERR ")


class Difference(NamedTuple):
    """The first reply of a run that is wrong."""

    step: int
    command: Command
    ours: Reply
    theirs: Reply

    @property
    def sort(self) -> tuple:
        """What stays the same while its sequence shrinks."""
        return self.command[0].upper(), *((reply.kind, reply.body[:20] if reply.is_error() else None) for reply in (self.ours, self.theirs))


def scan(link: Connection, command: Command) -> Reply:
    """The keys of all pages, each once; or the first reply that is no page."""
    keys: set[Reply] = set()
    for _ in range(PAGES_MAX):
        page = link.ask(*command)
        if page.kind != "*" or [part.kind for part in page.body] != ["$", "*"] or not page.body[0].body.isdigit():
            return page
        cursor, found = page.body
        keys |= set(found.body)
        if cursor.body == b"0":
            return Reply("*", tuple(keys))
        command = (command[0], cursor.body, *command[2:])
    return Reply("-", b"this SCAN does not end")


def send(link: Connection, steps: Sequence[Step]) -> list[list[Reply]]:
    """The replies of each step of one pipeline."""
    if steps and steps[0].is_scan:
        return [[scan(link, steps[0].commands[0])]]
    replies = iter(link.pipeline([command for step in steps for command in step.commands]))
    return [[next(replies) for _ in step.commands] for step in steps]


def pipelines(steps: Sequence[Step]) -> list[list[int]]:
    """The numbers of the steps that are sent together."""
    found: list[list[int]] = []
    for number, step in enumerate(steps):
        if found and step.is_pipelined and not step.is_scan and not steps[number - 1].is_scan:
            found[-1].append(number)
        else:
            found.append([number])
    return found


def pairs(step: Step, ours: list[Reply], theirs: list[Reply]) -> Iterator[tuple[Case, Reply]]:
    """Each command with its two replies. Those of a block are within the reply of EXEC."""
    for command, one, other in zip(step.commands, ours, theirs, strict=True):
        if command == (b"EXEC",) and one.kind == other.kind == "*" and len(one.body or ()) == len(other.body) == len(step.commands) - 2:
            yield from zip(map(Case, step.commands[1:-1], one.body), other.body, strict=True)
        else:
            yield Case(command, one), other


class Checker:
    """Compares two servers."""

    def __init__(self, ours: Server, theirs: Server):
        self.servers, self.runs = (ours, theirs), itertools.count()
        self.compared = 0
        self.tolerated: collections.Counter[str] = collections.Counter()

    def run(self, steps: Sequence[Step]) -> Difference | None:
        """Runs the steps on new connections, with empty databases and keys that were never used."""
        prefix, begun = b"%d:" % next(self.runs), time.monotonic()
        steps = [step._replace(commands=tuple(tuple(word.replace(RUN, prefix) for word in words) for words in step.commands)) for step in steps]
        with self.servers[0]() as ours, self.servers[1]() as theirs:
            for link, command in itertools.product((ours, theirs), [("SELECT", "1"), ("FLUSHDB",), ("SELECT", "0"), ("FLUSHDB",)]):
                assert (reply := link.ask(*command)) == OK, f"{command}: {reply}"
            for numbers in pipelines(steps):
                answered = dict(zip(numbers, send(ours, [steps[number] for number in numbers]), strict=True))
                numbers = [number for number in numbers if not self.is_refused(steps[number], answered[number])]
                for number, replies in zip(numbers, send(theirs, [steps[number] for number in numbers]), strict=True):
                    for case, reply in pairs(steps[number], answered[number], replies):
                        self.compared += 1
                        if not known.is_same(case, reply, time.monotonic() - begun) and not self.tolerates(known.REPLIES, case, reply):
                            return Difference(number, case.command, case.ours, reply)
        return None

    def tolerates(self, table: dict[str, Callable[..., bool]], *case: object) -> bool:
        """Whether an entry of the table is about this case."""
        names = [name for name, applies in table.items() if applies(*case)]
        self.tolerated.update(names[:1])
        return bool(names)

    def is_refused(self, step: Step, replies: list[Reply]) -> bool:
        """Whether the step was refused for a known reason."""
        command, reply, queued = step.commands[0], replies[-1], step.commands[1:-1]
        if queued and replies[0] == OK and all(one == QUEUED or one.is_error() for one in replies[1:-1]):
            if reply.is_error(b"EXECABORT "):
                return self.tolerates(known.ABORTS, queued, reply.body)
            # A transaction that fails while it runs gives its error once for each command.
            if len(queued) > 1 and reply.kind == "*" and reply.body and reply.body[0].is_error() and reply.body == (reply.body[0],) * len(queued):
                return self.tolerates(known.ABORTS, queued, reply.body[0].body)
            if step.commands[-1] == (b"DISCARD",) and reply == OK:
                cases = [Case(*pair) for pair in zip(queued, replies[1:-1], strict=True) if is_refusal(pair[1])]
                return any(self.tolerates(known.REFUSALS, case) for case in cases) or self.tolerates(known.EARLY_ABORTS, queued, replies[1:-1])
            if len(queued) == 1 and reply.kind == "*" and len(reply.body or ()) == 1:
                (command,), (reply,) = queued, reply.body
        return is_refusal(reply) and self.tolerates(known.REFUSALS, Case(command, reply))

    def shrink(self, steps: list[Step], found: Difference) -> tuple[list[Step], Difference]:
        """Leaves out ever smaller parts while the same sort of difference stays, and then the pipelining."""

        def is_taken(candidate: list[Step]) -> bool:
            nonlocal steps, found
            again = self.run(candidate)
            if again and again.sort == found.sort:
                steps, found = candidate, again
            return steps is candidate

        is_taken(steps[: found.step + 1])
        for size in (32, 16, 8, 4, 2, 1, 1):
            for end in range(len(steps), 0, -size):
                first = max(0, end - size)
                if not first <= found.step < end:
                    is_taken(steps[:first] + steps[end:])
        is_taken([step._replace(is_pipelined=False) for step in steps])
        return steps, found


def shown(command: Command) -> str:
    """As one would type it, without the ends of long words."""
    words = (re.sub(rb"^(%b|\d+:)" % RUN, b"", word) for word in command)
    return " ".join(word.decode() if word.isalnum() and len(word) < 30 else repr(word[:30])[1:] + "…" * (len(word) > 30) for word in words)


def report(steps: list[Step], found: Difference) -> str:
    """The sequence, with `|` before what is pipelined, and the two replies."""
    lines = [f"  {'|' if step.is_pipelined else ' '} {'; '.join(map(shown, step.commands))}" for step in steps]
    return "\n".join([*lines, f"  {shown(found.command)}", f"    Atoll:  {str(found.ours)[:400]}", f"    Valkey: {str(found.theirs)[:400]}"])


def differences(checker: Checker, seed: int, rounds: int) -> Iterator[tuple[int, list[Step], Difference]]:
    """The round and the shrunk sequence of each sort of difference."""
    seen = set()
    for number in range(rounds):
        steps = sequence(random.Random(f"{seed} {number}"), STEPS)
        if (found := checker.run(steps)) and found.sort not in seen:
            seen.add(found.sort)
            yield number, *checker.shrink(steps, found)


# For the self-test: a command, and what becomes of its replies.
LIES: list[tuple[bytes, Callable[[Reply], Reply]]] = [
    (b"GET", lambda reply: Reply("$", reply.body.decode(errors="replace").encode()) if reply.kind == "$" and reply.body else reply),
    (b"HGET", lambda reply: Reply("$", None) if reply.kind == "_" else reply),
    (b"TTL", lambda reply: Reply(":", b"%d" % (int(reply.body) * 2)) if reply.kind == ":" and int(reply.body) > 0 else reply),
    (b"INCR", lambda reply: Reply("-", reply.body + b".") if reply.is_error() else reply),
    (b"SADD", lambda reply: Reply("-", b"ERR not supported")),
    (b"SMEMBERS", lambda reply: Reply("*", reply.body) if reply.kind == "~" else reply),
    (b"EXEC", lambda reply: Reply("*", reply.body[::-1]) if reply.kind == "*" else reply),
    (b"EXEC", lambda reply: Reply("-", b"EXECABORT " + known.NOT_ONE_WRITE) if reply.body == (OK, Reply(":", b"1")) else reply),
    (b"SCAN", lambda reply: Reply("*", (reply.body[0], Reply("*", reply.body[1].body[1:]))) if reply.kind == "*" else reply),
]


@pytest.fixture
def one(tmp_path):
    with valkey(tmp_path) as port:
        yield port


@pytest.fixture
def other(tmp_path):
    with valkey(tmp_path) as port:
        yield port


def test_checker_finds_wrong_replies(one: int, other: int) -> None:
    """Two servers of Valkey do not differ. If one of them lies, the checker finds that command, and a short sequence for it."""

    def first(name: bytes, lie: Callable[[Reply], Reply], rounds: int) -> tuple | None:
        class Liar(Connection):
            def pipeline(self, commands: Sequence[Command]) -> list[Reply]:
                return [lie(reply) if words[0] == name else reply for words, reply in zip(commands, super().pipeline(commands), strict=True)]

        return next(differences(Checker(lambda: Liar(LOOPBACK, one), lambda: Connection(LOOPBACK, other)), 0, rounds), None)

    honest = first(b"", lambda reply: reply, 20)
    assert not honest, f"Valkey differs from itself:\n{report(*honest[1:])}"
    for name, lie in LIES:
        caught = first(name, lie, 200)
        assert caught, f"a wrong reply of {name.decode()} passes"
        _, steps, found = caught
        assert len(steps) <= 4 and name in [command[0] for command in steps[found.step].commands], report(steps, found)


def test_same_replies_as_valkey(binary, tmp_path, seed, rounds=40):
    with valkey(tmp_path) as theirs, atoll(binary, tmp_path) as ours:
        checker = Checker(lambda: Connection(LOOPBACK, ours), lambda: Connection(LOOPBACK, theirs))
        failures = [f"round {number}:\n{report(steps, found)}" for number, steps, found in differences(checker, seed, rounds)]
        if found := checker.run(many_keys(random.Random(seed))):
            failures.append(f"many keys:\n{report([], found)}")
    for difference in (*known.REFUSALS, *known.ABORTS, *known.EARLY_ABORTS, *known.REPLIES):
        print(f"{checker.tolerated[difference]:6} times: {difference}")
    print(f"{checker.compared} replies compared")
    assert not failures, "\n".join(failures)


def test_same_sentinel_replies_as_valkey(binary, tmp_path):
    """Atoll lists fewer fields, but in the same form. Each of three Sentinels has two others, like a router."""

    def lacks(ours: Reply, theirs: Reply) -> list:
        """The fields of our description that theirs does not have, with the same type."""
        ours, theirs = (dict(zip(reply.body[::2], reply.body[1::2], strict=True)) for reply in (ours, theirs))
        same = {b"flags", b"ip", b"role-reported", b"num-other-sentinels", b"num-slaves"}
        return [name for name, value in ours.items()
                if name not in theirs or value.kind != theirs[name].kind or (name.body in same and value != theirs[name])]

    with contextlib.ExitStack() as stack:
        master = stack.enter_context(valkey(tmp_path))
        ports = [stack.enter_context(valkey(tmp_path, sentinel_of=master)) for _ in range(3)]
        links = [stack.enter_context(Connection(LOOPBACK, port)) for port in (stack.enter_context(atoll(binary, tmp_path)), ports[0])]

        def both(command: str) -> list[Reply]:
            return [link.ask(*command.split()) for link in links]

        eventually("all know two others", lambda: [len(reply.body) for reply in both("SENTINEL SENTINELS atoll")] == [2, 2])
        # Valkey lists a Sentinel before it has connected to it.
        eventually("Valkey's Sentinels are connected", lambda: "disconnected" not in repr(both("SENTINEL SENTINELS atoll")[1]))
        ours, theirs = both("SENTINEL SENTINELS atoll")
        assert not any(lacks(one, theirs.body[0]) for one in ours.body), (ours, theirs)
        assert not lacks(*both("SENTINEL MASTER atoll"))
        assert not lacks(*(reply.body[0] for reply in both("SENTINEL MASTERS")))
        ours, theirs = both("SENTINEL GET-MASTER-ADDR-BY-NAME atoll")
        assert [part.kind for part in ours.body] == [part.kind for part in theirs.body] and ours.body[0] == theirs.body[0]
        events = ("+switch-master", "+replica-reconf-done", "failover-end", "failover-end-for-timeout", "switch-master")
        for command in ("SENTINEL REPLICAS atoll", "SENTINEL SLAVES atoll", *(f"SUBSCRIBE {name}" for name in events), "PSUBSCRIBE [-+]sdown", "PING"):
            ours, theirs = both(command)
            assert ours == theirs, command
