"""One HTTP/1.1 connection on a non-blocking socket. h11 parses the responses.

TLS runs in memory, and all waiting is left to a runner. So a connection belongs to no thread or event loop, and closing it sends nothing.

Nothing here logs, and no error quotes a request or a response: both contain keys and values.
"""

import contextlib
import socket
import ssl
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from typing import Any

import h11

from . import _clock as clock
from . import _limits as limits
from ._api_key import ApiKey
from ._endpoints import Endpoint
from ._process import current_process
from ._steps import Connect, Exchange, NoResponse, Read, Resolve, Response, Send, Step, Write, from_system

# h11 parses a response only after it has seen a request. Of that, it needs to know only whether it closes the connection.
_REQUEST = h11.Request(method="GET", target="/", headers=[("host", "router")])
_LAST_REQUEST = h11.Request(method="GET", target="/", headers=[("host", "router"), ("connection", "close")])
_END = h11.EndOfMessage()


class _Broken(Exception):
    def __init__(self, reason: str, is_closed: bool = False, is_untrusted: bool = False) -> None:
        super().__init__(reason)
        # True if the endpoint closed the connection.
        self.is_closed = is_closed
        # True if the client has rejected the endpoint's certificate.
        self.is_untrusted = is_untrusted


class Connection:
    """It connects with its first request. It can take another one only while `idle_since` is set."""

    def __init__(self, endpoint: Endpoint, tls: ssl.SSLContext | None, key: ApiKey, has_keepalive: bool) -> None:
        # When the last response was read to its end.
        self.idle_since: float | None = None
        self._endpoint = endpoint
        self._key = key
        self._has_keepalive = has_keepalive
        self._process = current_process()
        self._socket: socket.socket | None = None
        self._address: object = None
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=limits.HEAD_BYTES_MAX)
        self._tls_context = tls
        self._tls: ssl.SSLObject | None = None
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()

    def is_quiet(self) -> bool:
        """False if the endpoint has closed the idle connection, or has sent something that no request asked for."""
        assert self._socket is not None
        if self._process is not current_process():
            return False
        try:
            self._socket.recv(1)
        except OSError as error:
            return isinstance(from_system(error), BlockingIOError)
        return False

    def is_avoided(self) -> bool:
        """True if another connection to the endpoint has failed while this one was idle."""
        return self.idle_since is not None and self.idle_since <= self._endpoint.last_failure.at

    def interrupt(self) -> None:
        """Ends the request that another thread or task is waiting for."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()

    def exchange(self, send: Send, deadline: float, on_open: Callable[[], None]) -> Exchange[Response | NoResponse]:
        """`deadline` is when the router has to respond. `on_open` is called once a new connection is ready."""
        self.idle_since = None
        send.address = self._address
        try:
            if self._socket is None:
                yield from self._open(send)
                on_open()
            is_written = yield from self._send(send, deadline)
            response = yield from self._receive()
        except _Broken as broken:
            is_in_handshake = self._tls is not None and not send.is_sent
            return NoResponse(str(broken), broken.is_closed and is_in_handshake, broken.is_untrusted)
        except h11.RemoteProtocolError:
            return NoResponse("the connection ended without a complete HTTP response")
        has_surplus = self._http.trailing_data[0] or self._incoming.pending or (self._tls is not None and self._tls.pending())
        if is_written and self._http.our_state is self._http.their_state is h11.DONE and not has_surplus:
            self._http.start_next_cycle()
            self.idle_since = clock.now()
        return response

    def _open(self, send: Send) -> Exchange[None]:
        host, port = self._endpoint.host, self._endpoint.port
        addresses = _numeric(host, port) or self._endpoint.addresses.order((yield from self._perform(Resolve(host, port))))
        for index, (family, _, _, _, address) in enumerate(addresses):
            self._address = address
            send.address = address
            # An address that drops packets leaves time for the others.
            is_last = index + 1 == len(addresses)
            until = clock.now() + limits.CONNECT_TIMEOUT / (1 if is_last else 2 * len(addresses))
            try:
                yield from self._perform(Connect(self._new_socket(family), address, until))
                break
            except _Broken:
                self.close()
                if is_last:
                    raise
        if self._tls_context is not None:
            with self._process.handshake_lock:
                self._tls = self._tls_context.wrap_bio(self._incoming, self._outgoing, server_hostname=host.rstrip("."))
            yield from self._run_tls(self._shake_hands)

    def _new_socket(self, family: int) -> socket.socket:
        try:
            self._socket = socket.socket(family, socket.SOCK_STREAM)
            self._process.sockets.add(self._socket)
            self._socket.setblocking(False)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._has_keepalive:
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                for name, value in limits.WATCH_KEEPALIVE.items():
                    if hasattr(socket, name):
                        self._socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        except OSError as error:
            raise _Broken(str(from_system(error))) from None
        return self._socket

    def _shake_hands(self) -> None:
        assert self._tls is not None
        with self._process.handshake_lock:
            self._tls.do_handshake()

    def _send(self, send: Send, deadline: float) -> Exchange[bool]:
        """False if the connection broke. The endpoint may have sent an error before, for example because the body is too large."""
        timeout_ms = max(int((deadline - clock.now()) * 1000), 1)
        rest = self._key.complete_request(request_head(send, timeout_ms), send.body or b"")
        self._http.send(_LAST_REQUEST if "connection" in send.headers else _REQUEST)
        self._http.send(_END)
        send.is_sent = True
        try:
            if self._tls is None:
                yield from self._write(rest)
            while self._tls is not None and rest:
                rest = rest[(yield from self._run_tls(partial(self._tls.write, rest[: limits.CHUNK_BYTES]))) :]
        except _Broken:
            return False
        return True

    def _receive(self) -> Exchange[Response]:
        status = 0
        headers: dict[str, str] = {}
        body: list[bytes | bytearray] = []
        event: object = h11.NEED_DATA
        # The events are abstract classes, for which `isinstance` is slow.
        while type(event) is not h11.EndOfMessage:
            if event is h11.NEED_DATA:
                self._http.receive_data((yield from self._read() if self._tls is None else self._run_tls(self._decrypt)))
            elif type(event) is h11.Response:
                status, headers = event.status_code, {name.lower().decode(): value.decode("latin-1") for name, value in event.headers.raw_items()}
            elif type(event) is h11.Data:
                body.append(event.data)
            event = self._http.next_event()
        return Response(status, headers, b"".join(body))

    def _decrypt(self) -> bytes:
        assert self._tls is not None
        try:
            return self._tls.read(limits.CHUNK_BYTES)
        except ssl.SSLEOFError, ssl.SSLZeroReturnError:
            # h11 knows whether the response is complete.
            return b""

    def _run_tls[T](self, operation: Callable[[], T]) -> Exchange[T]:
        """Repeats a TLS operation until it has the bytes that it needs, and sends the bytes that it produces."""
        while True:
            try:
                results = [operation()]
            except ssl.SSLWantReadError:
                results = []
            except ssl.SSLError as error:
                raise _Broken(str(error), isinstance(error, ssl.SSLEOFError), isinstance(error, ssl.SSLCertVerificationError)) from None
            yield from self._write(memoryview(self._outgoing.read()))
            if results:
                return results[0]
            if received := (yield from self._read()):
                self._incoming.write(received)
            else:
                self._incoming.write_eof()

    def _write(self, rest: memoryview) -> Exchange[None]:
        assert self._socket is not None
        while rest:
            rest = rest[(yield from self._perform(Write(self._socket, rest))) :]

    def _read(self) -> Exchange[bytes]:
        assert self._socket is not None
        return self._perform(Read(self._socket))

    def _perform(self, step: Step) -> Exchange[Any]:
        # A call also goes on in the child of a fork if it runs in a greenlet, or if a signal handler has forked.
        if self._process is not current_process():
            raise _Broken("the process was forked during the request")
        reply = yield step
        if isinstance(reply, OSError):
            raise _Broken(str(reply) or "timed out", isinstance(reply, ConnectionError))
        return reply


def request_head(send: Send, timeout_ms: int) -> str:
    """The lines of the head, without the empty one. `_encoding` has escaped the target and checked the headers."""
    head = f"{send.method} {send.endpoint.path}{send.target} HTTP/1.1\r\nhost: {send.endpoint.authority}\r\n"
    for name, value in send.headers.items():
        head += f"{name}: {value}\r\n"
    head += f"x-atoll-timeout-ms: {timeout_ms}\r\n"
    if send.method in ("POST", "PUT", "PATCH"):
        head += f"content-length: {len(send.body or b'')}\r\n"
    return head


def _numeric(host: str, port: int) -> list[Any]:
    """What `socket.getaddrinfo` would return, if the host is an IP address. That needs no resolver and no thread."""
    try:
        family = socket.AF_INET if ip_address(host).version == 4 else socket.AF_INET6
    except ValueError:
        return []
    return [(family, socket.SOCK_STREAM, 0, "", (host, port))]
