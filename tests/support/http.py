"""The HTTP client of all tests and benchmarks. It never retries or follows redirects, so tests see every failure."""

import http.client
import json
import ssl
from collections.abc import Mapping
from typing import Any, NamedTuple, Self
from urllib.parse import urlsplit

Body = bytes | str | None
Headers = Mapping[str, str] | None
# Replaces the default timeout of 2 s in `request` and `Hosts.atoll`. conftest.py sets it for the tests of CI.
patience_s: int | None = None


class Response(NamedTuple):
    """Header names are lowercase. A repeated header has its last value."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    @property
    def context(self) -> str:
        return self.headers["x-atoll-context"]

    def json(self) -> Any:
        return json.loads(self.body)


class StatusError(OSError):
    """A request that had to succeed returned another status than 2xx."""

    def __init__(self, url: str, response: Response) -> None:
        super().__init__(f"{url}: {response.status} {response.text[:500]}")
        self.code = response.status


class Client:
    """A persistent connection to HOST:PORT. It raises OSError if no response arrives, and reconnects for the next request."""

    def __init__(self, address: str, timeout: float, tls: ssl.SSLContext | None = None, headers: Headers = None) -> None:
        self.headers = headers or {}
        self.connection = http.client.HTTPSConnection(address, timeout=timeout, context=tls) if tls else http.client.HTTPConnection(address, timeout=timeout)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.connection.close()

    def request(self, method: str, path: str, body: Body = None, headers: Headers = None, **named: str) -> Response:
        """`named` are more headers, with underscores for hyphens."""
        headers = {**self.headers, **(headers or {}), **{name.replace("_", "-"): value for name, value in named.items()}}
        try:
            self.connection.request(method, path, body, headers)
            response = self.connection.getresponse()
            return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
        except OSError:
            self.close()
            raise
        except http.client.HTTPException as error:
            self.close()
            raise OSError(f"{method} {path}: {error!r}") from error


def request(method: str, url: str, body: Body = None, headers: Headers = None, timeout: float = 10, tls: ssl.SSLContext | None = None) -> Response:
    """Sends one request on a new connection."""
    address = urlsplit(url).netloc
    if patience_s:
        timeout = max(timeout, 2 * patience_s)
        if "timeout_ms=" not in url:
            headers = {"X-Atoll-Timeout-Ms": str(1000 * patience_s), **(headers or {})}
    with Client(address, timeout, tls) as client:
        return client.request(method, url.removeprefix(f"{'https' if tls else 'http'}://{address}"), body, headers)


def fetch(method: str, url: str, body: Body = None, headers: Headers = None, timeout: float = 10) -> Response:
    """Like `request`, but raises StatusError unless the status is 2xx."""
    response = request(method, url, body, headers, timeout)
    if not 200 <= response.status < 300:
        raise StatusError(url, response)
    return response


def get_json(url: str, timeout: float = 5) -> Any:
    return fetch("GET", url, timeout=timeout).json()


def post_json(url: str, body: object, headers: Headers = None, method: str = "POST") -> Any:
    return fetch(method, url, json.dumps(body), {"Content-Type": "application/json", **(headers or {})}).json()
