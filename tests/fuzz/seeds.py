"""The first inputs of each target, mostly from the golden files."""

import base64
from collections.abc import Callable
from pathlib import Path

from tests.support.tools import ROOT

GOLDEN = ROOT / "dynamo-core/testdata/golden"
SEPARATOR = b"\n--\n"
MAC_BYTES = 16


def unhex(path: Path) -> bytes:
    return bytes.fromhex(path.read_text())


def golden_states() -> list[bytes]:
    """The first line of each file is a state."""
    files = sorted((ROOT / "dynamo-core/src/versions/crdt/golden").glob("state_*.txt"))
    return [bytes.fromhex(path.read_text().splitlines()[0]) for path in files]


def states() -> list[bytes]:
    empty = b"\x01" + bytes(24)
    changes = [b'{"increment":-7}', b'{"add":["a","b"],"remove":["c"]}', b'{"set":[1.5,null]}',
               b'{"update":{"n":{"increment":1},"s":{"add":["c"],"remove":["a"]},"r":{"set":"x"}},"drop":["n"]}']
    # Its first byte: the replica, plus 3 for a touch, 6 for a delete, 9 for a merge, 12 for a second attempt.
    runs = [[b"\x00" + change, b"\x0d" + change, b"\x09", b"\x02" + change, b"\x04", b"\x06", b"\x0b"] for change in changes]
    # Enough for a share to sum its oldest increments.
    runs.append([b"\x01" + changes[0], b"\x0c" + changes[0], b"\x09", *[b"\x00" + changes[0]] * 19, b"\x0b"])
    firsts = [empty, *golden_states(), b"5", b'["a"]', b'{"n":1,"s":["a"],"r":{"x":1.5}}']
    return [SEPARATOR.join([first, *rest]) for first in firsts for rest in [[], [first], *runs]]


def records() -> list[bytes]:
    stored = [unhex(path) for path in sorted(GOLDEN.glob("record_*.hex"))]
    # A node, its clock up to 2, and a sibling for each of the two dots.
    head = b"\x01" + bytes(4) + b"\x01" + bytes(16) + b"\x01\x00\x00\x02\x00\x00\x02"
    for state in golden_states():
        value = b"\x01\x1bapplication/vnd.atoll.state\x00\x00" + bytes([len(state) & 127 | 128, len(state) >> 7]) + state
        stored.append(head + b"".join(bytes([0, 0, counter]) + bytes(17) + value for counter in (1, 2)))
    return [*stored, *(record + SEPARATOR + record for record in stored), *map(unhex, sorted(GOLDEN.glob("replica_*.hex")))]


def contexts() -> list[bytes]:
    tokens = (GOLDEN / "context_v1.txt").read_bytes().split()
    forms = [base64.urlsafe_b64decode(token + b"==")[:-MAC_BYTES] for token in tokens]
    return [*tokens, b".".join(tokens), *forms, SEPARATOR.join(forms * 2)]


def log() -> list[bytes]:
    return [unhex(ROOT / "storage-node/src/engine/logged/golden/log_v1.txt")]


def pipes() -> list[bytes]:
    frames = [b"\x01\0\0\0\x07\x02\0\x15/v1/replica/batch?x=1\x02\x03\0\x0atext/plain\0\x05x-new\0\x011ask",
              b"\x02\0\0\0\x07\x01\xf7\0\x01\x07\0\x012half", b"\x03\0\0\0\x07\x01rest", b"\x04\0\0\0\x07", b"\x05\0\0\0\0"]
    frames = [len(frame).to_bytes(4, "big") + frame for frame in frames]
    messages = [path.read_bytes() for path in sorted(GOLDEN.glob("operation*.txt"))]
    return [*frames, b"".join(frames), *messages, *(line for message in messages for line in message.splitlines(keepends=True))]


def resp() -> list[bytes]:
    def array(*strings: bytes) -> bytes:
        return b"*%d\r\n" % len(strings) + b"".join(b"$%d\r\n%b\r\n" % (len(string), string) for string in strings)

    commands = [array(b"HELLO", b"3", b"AUTH", b"default", b"key"), array(b"SET", b"key", b"\0\r\n" * 20, b"EX", b"60"), array(b"GET", b""),
                b"*0\r\n*-1\r\n\r\n", b"PING\r\n", b" echo \ta\n"]
    return [*commands, b"".join(commands), b"*1\r\n$536870912\r\nab", b"GET / HTTP/1.1\r\n", b"a" * 4095 + b"\nPING\n"]


SEEDS: dict[str, Callable[[], list[bytes]]] = {make.__name__: make for make in (contexts, log, pipes, records, resp, states)}
