"""The routers of a client, and the parsing of their URLs."""

import math
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property
from urllib.parse import quote, urlsplit

from . import _clock as clock
from ._addresses import Addresses

_DEFAULT_PORTS = {"http": 80, "https": 443}


class LastFailure:
    """When a connection to an endpoint last broke or stayed silent. Those that were idle then are not used: a load balancer may have forgotten all."""

    def __init__(self) -> None:
        self.at = -math.inf

    def note(self, started_at: float | None) -> None:
        # Requests that were in flight together count once. Otherwise each would discard the connections that the others' retries have opened.
        if started_at is not None and started_at >= self.at:
            self.at = clock.now()


@dataclass(frozen=True)
class Endpoint:
    scheme: str
    host: str
    port: int
    # The prefix of all paths, if the router is behind a proxy.
    path: str
    addresses: Addresses = field(default_factory=Addresses, compare=False, repr=False)
    last_failure: LastFailure = field(default_factory=LastFailure, compare=False, repr=False)

    @cached_property
    def authority(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == _DEFAULT_PORTS[self.scheme] else f"{host}:{self.port}"

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}{self.path}"


def parse_endpoints(urls: str | Iterable[str], has_ca: bool) -> list[Endpoint]:
    endpoints = []
    for url in [urls] if isinstance(urls, str) else urls:
        endpoint = _parse(str(url))
        if endpoint is None:
            # The URL is not shown, as it may contain a password.
            raise ValueError("an endpoint has the form http://host:port or https://host:port, without credentials or query")
        if endpoint.scheme == "https" and not has_ca:
            raise ValueError(f"{endpoint} needs ca_file, or system_ca=True")
        if endpoint.scheme == "http" and has_ca:
            raise ValueError(f"{endpoint} would be plaintext: with ca_file or system_ca all endpoints must be https://")
        endpoints.append(endpoint)
    return endpoints


def _parse(url: str) -> Endpoint | None:
    try:
        parts = urlsplit(url)
        host, port = (parts.hostname or "").encode("idna").decode(), parts.port
    except ValueError:
        return None
    if parts.scheme not in _DEFAULT_PORTS or not re.fullmatch(r"[\w.:%-]+", host) or "@" in parts.netloc or parts.query or parts.fragment:
        return None
    return Endpoint(parts.scheme, host, _DEFAULT_PORTS[parts.scheme] if port is None else port, quote(parts.path, safe="/%:@!$&'()*+,;=").rstrip("/"))
