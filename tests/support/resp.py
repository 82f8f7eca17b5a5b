"""A client of the Redis protocol that shows replies as they were sent."""

import socket
import ssl
from collections.abc import Sequence
from typing import NamedTuple, Self

# A busy machine can stand still for seconds.
PATIENCE_S = 60
# The items that follow for each one that an aggregate announces.
AGGREGATES = {"*": 1, "~": 1, "%": 2}


class Reply(NamedTuple):
    """The first byte of a reply, and its text or its items. A null of RESP2 has neither."""

    kind: str
    body: bytes | tuple[Reply, ...] | None

    def __str__(self) -> str:
        if isinstance(self.body, tuple):
            return f"{self.kind}[{', '.join(map(str, self.body))}]"
        return self.kind + ("-1" if self.body is None else repr(self.body)[1:])

    def is_error(self, start: bytes = b"") -> bool:
        """Whether it is an error that begins so."""
        return self.kind == "-" and self.body.startswith(start)


OK = Reply("+", b"OK")


class Connection:
    """One connection, and a context that closes it. An OSError where nothing answers."""

    def __init__(self, address: str, port: int, tls: ssl.SSLContext | None = None):
        plain = socket.create_connection((address, port), PATIENCE_S)
        self.socket = tls.wrap_socket(plain, server_hostname=address) if tls else plain
        self.stream = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stream.close()
        self.socket.close()

    def ask(self, *words: bytes | str) -> Reply:
        """One command."""
        return self.pipeline([words])[0]

    def pipeline(self, commands: Sequence[Sequence[bytes | str]]) -> list[Reply]:
        """Sends all commands before it reads the first reply."""
        parts = []
        for words in commands:
            parts.append(b"*%d\r\n" % len(words))
            parts += [b"$%d\r\n%b\r\n" % (len(raw), raw) for raw in (word.encode() if isinstance(word, str) else word for word in words)]
        self.socket.sendall(b"".join(parts))
        return [self._read() for _ in commands]

    def _read(self) -> Reply:
        line = self.stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError(f"closed after {line!r}")
        kind, text = chr(line[0]), line[1:-2]
        if kind in "$*" and text == b"-1":
            return Reply(kind, None)
        if kind in AGGREGATES:
            return Reply(kind, tuple(self._read() for _ in range(AGGREGATES[kind] * int(text))))
        if kind in "$=":
            text, end = self.stream.read(int(text)), self.stream.read(2)
            if end != b"\r\n":
                raise ConnectionError(f"a string ends with {end!r}")
        return Reply(kind, text)
