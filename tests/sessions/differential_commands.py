"""Random sequences of commands for test_differential.py. Few keys, fields and members, so that types and names collide."""

import random
import time
from typing import NamedTuple

Command = tuple[bytes, ...]
# Stands for the prefix of one run, in keys and patterns. No run meets what an earlier one has left.
RUN = b"<run>"

KEYS = [b"a", b"b", b"ab", b"B", b"a*", b"[b]", b"a/../b c%2F?", "é".encode(), b"\xff\x00\r\n"]
GLOBS = [b"*", b"a*", b"*b*", b"?", b"??", b"[ab]", b"[^a]*", b"[a-c]*", b"[c-a]", b"a\\*", b"\\[*", b"[", b"[]", b"[\\]a]", b"a", b"**a**", b"*\xff*", b"a\\"]
NAMES = [b"f", b"g", b"n", b"", b"sessionAttr:a b", "é\"\\\0".encode()]
COUNTS = [b"0", b"1", b"-1", b"7", b"-30", b"1000000"]
EXTREMES = [b"9223372036854775807", b"-9223372036854775808", b"9223372036854775806", b"9223372036854775808", b"-9223372036854775809"]
NO_NUMBERS = [b"", b"x", b"1.5", b"+1", b" 1", b"1 ", b"01", b"-0", b"1e3", b"0x10", b"1\0"]
TEXTS = [b"", b"v", b"other", b'{"a":1}', b'"5"', b"null", b"\r\n+OK\r\n", b"\xac\xed\x00\x05t\x00\x01\xff", "é".encode()]
# The unit of each way to give an expiry, in parts of a second, and whether it is a point in time.
TIMES = {"EX": (1, False), "PX": (1000, False), "EXAT": (1, True), "PXAT": (1000, True)}
# A test ends long before the first of them, and they are further apart than it can be late.
LIVES_S = [100_000, 200_000, 1_209_600, 31_536_000, 400_000_000, 9_999_999_999]

# Each capital word stands for itself; the others are drawn by the method of that name. A form is listed twice to be drawn more often.
STRINGS = ["SET key value", "SET key value", "SET key value set_options", "SET key value set_options", "SETEX key ex value", "PSETEX key px value",
           "SETNX key value", "GETDEL key", "GET key", "GET key", "GETEX key getex_options", "SET key value XX", "STRLEN key", "GETRANGE key count count"]
COUNTERS = ["INCR key", "DECR key", "INCRBY key count", "DECRBY key count", "SET key count", "GET key"]
HASHES = ["HSET key pairs", "HSET key pairs", "HMSET key pairs", "HINCRBY key name count", "HDEL key names", "HDEL key names", "HGET key name",
          "HMGET key names", "HGETALL key", "HEXISTS key name", "HLEN key", "HKEYS key", "HVALS key", "HSTRLEN key name", "HSCAN key 0 COUNT 1000 name_filter",
          "HSCAN key 0 COUNT 1000 NOVALUES"]
SETS = ["SADD key names", "SADD key names", "SREM key names", "SREM key names", "SMEMBERS key", "SISMEMBER key name", "SCARD key",
        "SMISMEMBER key names", "SSCAN key 0 COUNT 1000 name_filter"]
EXPIRIES = ["EXPIRE key ex condition", "PEXPIRE key px condition", "EXPIREAT key exat condition", "PEXPIREAT key pxat condition", "PERSIST key"]
ANY_TYPE = [*EXPIRIES, "TTL key", "TTL key", "PTTL key", "TYPE key", "DEL key", "EXISTS key", "EXPIRETIME key", "PEXPIRETIME key"]
SEVERAL = ["DEL keys", "UNLINK keys", "EXISTS keys", "MGET keys", "MGET keys", "RENAME key any_key", "RENAME key any_key", "KEYS glob", "TOUCH keys", "DBSIZE"]
CONNECTION = ["PING", "PING value", "ECHO value", "SELECT database", "HELLO", "HELLO protocol", "HELLO protocol SETNAME value", "CLIENT ID",
              "HELLO protocol AUTH default value", "CLIENT SETNAME value", "CLIENT GETNAME", "CLIENT SETINFO attribute value", "AUTH value",
              "AUTH default value", "INFO", "TIME", "EXEC", "DISCARD", "NOSUCH value", "FLUSHDB flush_option"]
# What Atoll does not promise. The commands after them show that they have changed nothing.
REFUSED = ["GETSET key value", "APPEND key value", "SETRANGE key 0 value", "MSET key value", "MSETNX key value", "RENAMENX key any_key",
           "HSETNX key name value", "SMOVE key any_key name", "SPOP key 100", "LPUSH key value", "ZADD key 1 name"]
# Blocks as session stores send them.
BLOCKS = [["SET key value", "PEXPIREAT key pxat"], ["SET key value", "EXPIRE key ex"], ["HSET key pairs", "EXPIRE key ex"], ["INCRBY key count", "EXPIRE key ex NX"],
          ["UNLINK any_key"] * 3, ["DEL keys", "UNLINK keys"]]
MANY_KEYS = 1_200
# What is read of every key at the end.
LOOKS = [b"TYPE", b"PTTL", b"GET", b"HGETALL", b"SMEMBERS"]


class Step(NamedTuple):
    """One command, a block from MULTI on, or a SCAN that is followed to its end."""

    commands: tuple[Command, ...]
    # Whether it is sent without waiting for the reply before it.
    is_pipelined: bool = False

    @property
    def is_scan(self) -> bool:
        return self.commands[0][0].upper() == b"SCAN"


class Words:
    """Draws the words of one sequence."""

    def __init__(self, dice: random.Random):
        self.dice = dice
        self.pool = [RUN + key for key in dice.sample(KEYS, dice.randint(1, 4))]
        # Most commands for a key are of one type, or nearly all replies would be WRONGTYPE.
        self.forms = {key: dice.choice([STRINGS, COUNTERS, HASHES, SETS]) for key in self.pool}
        self.current = self.pool[0]

    def one(self, *weighted: tuple[int, list]) -> list:
        """One item of one of the lists, alone in a list."""
        weights, lists = zip(*weighted, strict=True)
        return [self.dice.choice(self.dice.choices(lists, weights)[0])]

    def key(self) -> list[bytes]:
        return self.one((300, [self.current]), (1, [b"", RUN + b"k" * 2000]))

    def any_key(self) -> list[bytes]:
        return [self.dice.choice(self.pool)]

    def keys(self) -> list[bytes]:
        return self.key() + self.dice.choices(self.pool, k=self.dice.randrange(3))

    def glob(self) -> list[bytes]:
        return self.one((8, [RUN + glob for glob in GLOBS]), (2, [b"*", b"*b", b"?*a", b""]))

    def value(self) -> list[bytes]:
        return self.one((10, TEXTS), (5, COUNTS), (1, EXTREMES), (1, NO_NUMBERS), (3, [self.dice.randbytes(self.dice.choice([1, 20, 3000]))]))

    def count(self) -> list[bytes]:
        return self.one((12, COUNTS), (2, EXTREMES), (1, NO_NUMBERS))

    def name(self) -> list[bytes]:
        return self.one((70, NAMES[:3]), (30, NAMES), (1, [b"\xff", b"n" * 2000]))

    def names(self) -> list[bytes]:
        return [word for _ in range(self.dice.randint(1, 3)) for word in self.name()]

    def name_filter(self) -> list[bytes]:
        return self.dice.choice([[], [b"MATCH", b"*"], [b"MATCH", b"[fg]"], [b"MATCH", b"session*"]])

    def pairs(self) -> list[bytes]:
        return [word for name in self.names() for word in (name, *self.value())]

    def expiry(self, way: str) -> list[bytes]:
        """Far away or in the past: no reply depends on when it is given."""
        unit, is_point = TIMES[way]
        now = int(time.time()) if is_point else 0
        far, past = ([b"%d" % ((now + seconds) * unit) for seconds in group] for group in (LIVES_S, [-100_000, -now, -now - 1]))
        return self.one((30, far), (4, past), (1, EXTREMES), (1, NO_NUMBERS))

    def expiry_option(self) -> list[bytes]:
        way = self.dice.choice(list(TIMES))
        return [way.encode(), *self.expiry(way)]

    def set_options(self) -> list[bytes]:
        options = [self.expiry_option()] * self.dice.choice([0, 1, 1, 1]) + self.one((10, [[]]), (9, [[b"NX"], [b"XX"]]), (1, [[b"GET"], [b"KEEPTTL"]]))
        options += self.one((15, [[]]), (1, [self.expiry_option(), [b"NX"], [b"EX"], [b"PERSIST"], [b"NOSUCH"]]))
        self.dice.shuffle(options)
        return [word for option in options for word in option]

    def getex_options(self) -> list[bytes]:
        wrong = [[b"NX"], [b"EX"], [b"PERSIST", *self.expiry_option()], self.expiry_option() + self.expiry_option()]
        return self.one((6, [self.expiry_option()]), (3, [[], [b"PERSIST"]]), (1, wrong))[0]

    def condition(self) -> list[bytes]:
        return self.one((14, [[]]), (4, [[b"NX"]]), (1, [[b"XX"], [b"GT"], [b"LT"], [b"NX", b"NX"], [b"NOSUCH"]]))[0]

    def database(self) -> list[bytes]:
        return self.one((5, [b"0", b"1"]), (2, [b"16", b"-1", b"x", EXTREMES[0]]))

    def protocol(self) -> list[bytes]:
        return self.one((5, [b"2", b"3"]), (1, [b"1", b"4", b"x"]))

    def attribute(self) -> list[bytes]:
        return self.one((5, [b"LIB-NAME", b"lib-ver"]), (1, [b"nosuch"]))

    def flush_option(self) -> list[bytes]:
        return self.dice.choice([[], [b"SYNC"], [b"ASYNC"], [b"NOSUCH"]])

    def command(self, form: str) -> Command:
        """A command of that form; now and then in lower case, or with a word too few or too many."""
        words = []
        for word in form.split():
            if word.upper() in TIMES and word.islower():
                words += self.expiry(word.upper())
            else:
                words += getattr(self, word)() if word.islower() and word != "default" else [word.encode()]
        if self.dice.random() < 0.1:
            words = [word.lower() if word.isalpha() and len(word) > 1 else word for word in words]
        if self.dice.random() < 0.03:
            words = self.dice.choice([words[:1], words[:-1] or words, [*words, b"more"]])
        return tuple(words)

    def scan(self) -> Command:
        options = [[b"MATCH", *self.glob()], [b"COUNT", *self.one((9, [b"1", b"2", b"10", b"1000"]), (1, [b"0", b"-1", b"x"]))]]
        options = self.dice.sample(options, self.dice.choice([0, 1, 2, 2])) + self.one((20, [[]]), (1, [[b"MATCH"], [b"NOSUCH", b"1"]]))
        options += self.one((3, [[]]), (1, [[b"TYPE", name] for name in (b"string", b"HASH", b"set", b"list")]))
        return (b"SCAN", *self.one((30, [b"0"]), (1, [b"x"])), *(word for option in options for word in option))

    def block(self) -> tuple[Command, ...]:
        own = self.forms[self.current]
        drawn = [self.one((10, own), (6, ANY_TYPE), (1, REFUSED))[0] for _ in range(self.dice.randrange(4))]
        forms = self.dice.choice([drawn, self.dice.choice(BLOCKS)])
        return ((b"MULTI",), *map(self.command, forms), *self.one((9, [(b"EXEC",)]), (1, [(b"DISCARD",)])))

    def step(self) -> tuple[Command, ...]:
        """The commands of the next step."""
        (self.current,), luck = self.any_key(), self.dice.random()
        if luck < 0.03:
            return (self.scan(),)
        if luck < 0.11:
            return self.block()
        others = STRINGS + COUNTERS + HASHES + SETS
        return (self.command(*self.one((50, self.forms[self.current]), (10, others), (24, ANY_TYPE), (9, SEVERAL), (5, CONNECTION), (2, REFUSED))),)


def sequence(dice: random.Random, length: int) -> list[Step]:
    """The steps of one connection, in RESP2 or RESP3. At the end it reads all keys, and quits."""
    words, pipelined = Words(dice), dice.choice([0, 0.7, 0.95])
    steps = [Step(((b"HELLO", b"3"),))] * dice.randrange(2)
    steps += [Step(words.step(), dice.random() < pipelined) for _ in range(length)]
    return [*steps, *(Step(((look, key),), True) for key in words.pool for look in LOOKS), Step(((b"QUIT",),), True)]


def many_keys(dice: random.Random) -> list[Step]:
    """More keys than a page of Atoll has, whatever COUNT says, and listings of them."""
    keys = [RUN + dice.choice(KEYS) + b"%d" % number for number in range(MANY_KEYS)]
    commands = [*((b"SET", key, b"v") for key in keys), (b"DEL", *dice.sample(keys, 50))]
    for glob in (b"*", b"*7", RUN + dice.choice(GLOBS)):
        commands += [(b"KEYS", glob), (b"SCAN", b"0", b"MATCH", glob)]
    return [Step((command,), True) for command in (*commands, (b"FLUSHDB",), (b"KEYS", b"*"))]
