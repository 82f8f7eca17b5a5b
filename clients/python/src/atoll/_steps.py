"""What the logic of the client asks a runner to do. `_blocking` and `_asyncio` are the runners.

A plan is a generator that yields `Wait`, and returns the result of a call. For each `Send` in a `Wait`, the runner drives an exchange:
a generator that yields the steps of one request on one socket.

Requests and responses contain keys, values and the API key, so their `repr` shows none of their content.
"""

import enum
import json
import math
import socket
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ._endpoints import Endpoint
from ._slots import Ticket


class Lane(enum.Enum):
    """Each lane has its own connections to an endpoint, so requests of one lane never wait for those of another."""

    CALL = enum.auto()
    WATCH = enum.auto()
    # A watch that found no free connection in its lane asks here, and does not wait for a change.
    WATCH_CHECK = enum.auto()
    PROBE = enum.auto()


@dataclass(slots=True, repr=False)
class Response:
    status: int
    # The names are in lower case.
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


@dataclass(slots=True)
class NoResponse:
    reason: str
    is_closed_in_handshake: bool = False
    is_untrusted: bool = False


@dataclass(slots=True, eq=False, repr=False)
class Send:
    """One request. The runner fills in the last five fields. Times are those of `_clock`."""

    endpoint: Endpoint
    lane: Lane
    method: str
    target: str
    headers: Mapping[str, str] = field(repr=False)
    body: bytes | None
    deadline: float
    # When the request got its connection slot.
    started_at: float | None = None
    # The socket address that the request uses, or is connecting to.
    address: object = None
    # True as soon as the endpoint may have received any of it.
    is_sent: bool = False
    # True if the router refused the connection for its limit, and the client has other calls or connections to wait for.
    is_crowded_out: bool = False
    reply: Response | NoResponse | None = None

    def note_silence(self) -> None:
        """The response is overdue, so later requests should use other connections."""
        self.endpoint.addresses.note_silence(self.address)
        self.endpoint.last_failure.note(self.started_at)


@dataclass(slots=True)
class Wait:
    """Works on `sends` until one has its reply, or the time has come. A request that the next `Wait` does not list is abandoned."""

    until: float
    sends: Sequence[Send] = ()


type Plan[T] = Generator[Wait, None, T]


@dataclass(slots=True)
class Queue:
    """Waits until the ticket is admitted, or the time has come."""

    ticket: Ticket
    until: float


@dataclass(slots=True)
class Resolve:
    """The reply is the result of `socket.getaddrinfo`."""

    host: str
    port: int
    until: float = math.inf


@dataclass(slots=True)
class Connect:
    socket: socket.socket
    address: Any
    until: float


@dataclass(slots=True, repr=False)
class Write:
    """The reply is the number of bytes that were written."""

    socket: socket.socket
    data: memoryview
    until: float = math.inf


@dataclass(slots=True)
class Read:
    socket: socket.socket
    until: float = math.inf


Step = Queue | Resolve | Connect | Write | Read

# If a step fails or is late, its reply is an `OSError`.
type Exchange[T] = Generator[Step, Any, T]


@dataclass(slots=True, repr=False)
class Done[T]:
    result: T


def resume[S, T](steps: Generator[S, Any, T], reply: object = None) -> S | Done[T]:
    """Gives a generator the reply to its last step, and returns its next step."""
    try:
        return steps.send(reply)
    except StopIteration as end:
        return Done(end.value)


def from_system(error: OSError) -> OSError:
    """Returns an error of the operating system, and raises any other: a signal handler of the application may raise `TimeoutError`."""
    if error.errno is None:
        raise error
    return error
