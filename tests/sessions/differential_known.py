"""Every way in which a reply of Atoll may differ from that of Valkey, and how replies are compared. docs/redis-reference.md lists them too."""

import re
import time
from collections.abc import Callable
from typing import NamedTuple

from tests.sessions.differential_commands import REFUSED, Command
from tests.support.resp import OK, Reply

NAME_BYTES_MAX = 1024
PUTS, EXPIRES = {b"SET", b"SETEX", b"PSETEX"}, {b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT"}
ADDITIONS = {b"HSET", b"HMSET", b"HINCRBY", b"SADD", b"INCR", b"INCRBY", b"DECR", b"DECRBY"}
CENTURY_S = 100 * 365 * 86_400
# The commands that read an expiry, and their unit in parts of a second.
EXPIRY_UNITS = {"TTL": 1, "PTTL": 1000, "EXPIRETIME": 1, "PEXPIRETIME": 1000}
NOT_ONE_WRITE = b"runs a transaction only"
WRONG = re.compile(b"wrong number|syntax error|not an integer|overflow|invalid expire|WRONGTYPE|Unsupported option|not supported by|1024 bytes")


class Case(NamedTuple):
    """A command, and the reply of Atoll."""

    command: Command
    ours: Reply

    @property
    def name(self) -> str:
        return self.command[0].upper().decode()

    def has_option(self, first: int, *options: bytes) -> bool:
        return any(word.upper() in options for word in self.command[first:])


def is_unpromised(case: Case) -> bool:
    return (
        case.name in {form.split()[0] for form in REFUSED}
        or (case.name == "SET" and case.has_option(3, b"GET", b"KEEPTTL"))
        or ("EXPIRE" in case.name and case.has_option(3, b"XX", b"GT", b"LT"))
    )


def has_odd_key(case: Case) -> bool:
    return any(not 0 < len(key) <= NAME_BYTES_MAX for key in case.command[1:2]) and b"key" in case.ours.body


def has_odd_name(case: Case) -> bool:
    names = {"HSET": case.command[2::2], "HMSET": case.command[2::2], "HINCRBY": case.command[2:3], "SADD": case.command[2:]}.get(case.name, ())
    return any(len(name) > NAME_BYTES_MAX or name.decode(errors="ignore").encode() != name for name in names)


def is_future(command: Command) -> bool:
    """Whether the time of EXPIRE or of one of its kin is."""
    name, unit = command[0].upper(), 1000 if command[0].upper().startswith(b"P") else 1
    return command[2:] != () and command[2].isdigit() and int(command[2]) > name.endswith(b"AT") * unit * time.time()


# Atoll answers an error and changes nothing. Valkey does not get such a command, so the commands after it show whether that is true.
REFUSALS: dict[str, Callable[[Case], bool]] = {
    "commands and options that need atomicity are refused": is_unpromised,
    "a key that is written has 1 to 1,024 bytes": has_odd_key,
    "a field's name or a member that is written is UTF-8 of up to 1,024 bytes": has_odd_name,
}


def is_one_write(queued: tuple[Command, ...]) -> bool:
    """One command on one key; SET followed by SET or expiries; an addition followed by expiries in the future; only deletes."""
    if all(words[0].upper() in (b"DEL", b"UNLINK") for words in queued):
        return True
    if len(queued) < 2:
        return not any(words[0].upper() == b"EXISTS" and len(words) > 2 for words in queued)
    if len({words[1:2] for words in queued}) > 1 or any(word.upper() in (b"NX", b"XX") for words in queued for word in words[3:]):
        return False
    first, *others = (words[0].upper() for words in queued)
    if first in PUTS:
        return set(others) <= {*PUTS, *EXPIRES, b"PERSIST"}
    return first in ADDITIONS and set(others) <= EXPIRES and all(map(is_future, queued[1:]))


# The same for the commands between MULTI and EXEC, and the text of the error.
ABORTS: dict[str, Callable[[tuple[Command, ...], bytes], bool]] = {
    "a transaction that is not one write is aborted": lambda queued, text: NOT_ONE_WRITE in text and not is_one_write(queued),
    "a wrong argument or type aborts a whole transaction, and the error says why": lambda _, text: NOT_ONE_WRITE not in text and bool(WRONG.search(text)),
}
# The same for the commands between MULTI and DISCARD, and their replies.
EARLY_ABORTS: dict[str, Callable[[tuple[Command, ...], list[Reply]], bool]] = {
    "the command that makes a transaction more than one write is refused at once": lambda queued, replies: any(
        NOT_ONE_WRITE in reply.body and not is_one_write(queued[:count]) for count, reply in enumerate(replies, 1)
    ),
}


def is_other_server(case: Case, theirs: Reply) -> bool:
    def shape(hello: Reply) -> list:
        names, values = hello.body[::2], hello.body[1::2]
        return [hello.kind, *((name, value.kind if name.body in (b"server", b"version", b"id", b"modules") else value) for name, value in zip(names, values, strict=True))]

    if case.ours.kind != theirs.kind or theirs.is_error():
        return False
    if case.name == "INFO":
        return all(line in case.ours.body for line in (b"role:master\r\n", b"loading:0\r\n") if line in theirs.body)
    return shape(case.ours) == shape(theirs) if case.name == "HELLO" else (case.name, case.command[-1].upper()) == ("CLIENT", b"ID")


def is_capped(case: Case, theirs: Reply) -> bool:
    if case.name not in EXPIRY_UNITS or not case.ours.kind == theirs.kind == ":":
        return False
    left_s = int(case.ours.body) / EXPIRY_UNITS[case.name] - ("TIME" in case.name) * time.time()
    # Valkey overflows when it rounds the very last millisecond to seconds.
    return abs(left_s - CENTURY_S) < 600 and abs(int(theirs.body)) > int(case.ours.body)


# Both answer, and not the same.
REPLIES: dict[str, Callable[[Case, Reply], bool]] = {
    "an expiry beyond 100 years becomes 100 years": is_capped,
    "HSCAN and SSCAN check their options before their key": lambda case, theirs: (
        case.name in ("HSCAN", "SSCAN")
        and case.command[-1].upper() in (b"MATCH", b"COUNT", b"MORE")
        and case.ours.is_error(b"ERR syntax error")
        and (theirs.is_error(b"WRONGTYPE") or theirs.body == (Reply("$", b"0"), Reply("*", ())))
    ),
    "HELLO, INFO and CLIENT ID describe another server": is_other_server,
    "the error of an unknown command ends with other words": lambda case, theirs: all(
        reply.is_error(b"ERR unknown command '%b'" % case.command[0]) for reply in (case.ours, theirs)
    ),
    "without API keys, AUTH takes any password": lambda case, theirs: case.ours == OK and theirs.is_error(b"ERR AUTH <password> called without"),
    "SELECT has one error for all numbers that are no database": lambda case, theirs: (
        case.ours.is_error(b"ERR DB index is out of range") and theirs.is_error(b"ERR value is out of range")
    ),
}


def in_order(name: str, reply: Reply) -> Reply:
    """A reply whose order means nothing, sorted."""
    if not isinstance(reply.body, tuple):
        return reply
    if name == "HGETALL":
        return reply._replace(body=tuple(item for pair in sorted(zip(reply.body[::2], reply.body[1::2], strict=True)) for item in pair))
    return reply._replace(body=tuple(sorted(reply.body))) if name in ("HKEYS", "HVALS", "SMEMBERS", "KEYS", "SCAN") else reply


def is_same(case: Case, theirs: Reply, late_s: float) -> bool:
    """Whether the replies are equal, but for their order, and for the time by which one server was asked later than the other."""
    if case.name in EXPIRY_UNITS and case.ours.kind == theirs.kind == ":" and min(int(case.ours.body), int(theirs.body)) > 0:
        return abs(int(case.ours.body) - int(theirs.body)) <= (late_s + 1) * EXPIRY_UNITS[case.name]
    if case.name == "TIME" and case.ours.kind == theirs.kind == "*":
        one, other = (int(seconds.body) + int(micros.body) / 1e6 for seconds, micros in (case.ours.body, theirs.body))
        return [part.kind for part in case.ours.body] == ["$", "$"] and abs(one - other) <= late_s + 1
    if case.name in ("HSCAN", "SSCAN") and case.ours.kind == theirs.kind == "*":
        like = "HGETALL" if case.name == "HSCAN" and not case.has_option(3, b"NOVALUES") else "KEYS"
        one, other = ((cursor, in_order(like, items)) for cursor, items in (case.ours.body, theirs.body))
        return one == other
    return in_order(case.name, case.ours) == in_order(case.name, theirs)
