"""The settings of a client, checked and turned into those of httpx."""

import os
import socket
import ssl
from collections.abc import Iterable
from typing import Any, Generic, TypeVar

import httpx

from . import _limits as limits
from ._call import Caller, Send
from ._encoding import encode_headers
from ._regions import Regions

Pool = TypeVar("Pool", httpx.Client, httpx.AsyncClient)


class BaseClient(Generic[Pool]):
    """The common part of the synchronous and the asynchronous client."""

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        fallback_endpoints: str | Iterable[str] | None = None,
        api_key: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: float = limits.TIMEOUT_DEFAULT,
    ) -> None:
        """Nothing is sent before the first call.

        Args:
            endpoints: URLs of routers. With several, calls go on if a host fails.
            fallback_endpoints: URLs of routers of a second region. Calls go there while no router of `endpoints` answers.
            api_key: The API key to present.
            ca_file: A PEM file with the CAs of `https://` endpoints. No other CA is trusted.
            timeout: Seconds for a call, with all its attempts. At most 60.
        """
        urls = _checked_endpoints(endpoints, ca_file is not None)
        if not urls:
            raise ValueError("a client needs at least one endpoint")
        fallback_urls = _checked_endpoints(fallback_endpoints or (), ca_file is not None)
        if shared := set(urls) & set(fallback_urls):
            raise ValueError(f"{min(shared)} is in both endpoints and fallback_endpoints")
        headers = encode_headers({"user-agent": "atoll-client-python", "authorization": None if api_key is None else f"Bearer {api_key.strip()}"})
        self._caller = Caller(Regions(urls, fallback_urls), headers, timeout)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if ca_file is not None:
            try:
                tls.load_verify_locations(ca_file)
            except OSError as error:
                raise ValueError(f"ca_file {os.fspath(ca_file)!r} cannot be read as PEM: {error}") from error
        # Watches hold their connections for long. They have a pool of their own, so that calls never wait for them.
        self._calls: Pool = self._open_pool(verify=tls, limits=_pool_limits(limits.CONNECTIONS_MAX))
        self._watches: Pool = self._open_pool(verify=tls, limits=_pool_limits(None), socket_options=_keepalive_options())

    @property
    def is_on_fallback(self) -> bool:
        """True while the first region is gone, and calls go to `fallback_endpoints`."""
        return self._caller.regions.in_use is self._caller.regions.fallback

    def _open_pool(self, **settings: Any) -> Pool:
        raise NotImplementedError

    def _pool_for(self, step: Send) -> Pool:
        return self._watches if step.is_watch else self._calls


def _checked_endpoints(endpoints: str | Iterable[str], has_ca: bool) -> list[str]:
    return [_checked_endpoint(url, has_ca) for url in ([endpoints] if isinstance(endpoints, str) else endpoints)]


def _checked_endpoint(endpoint: str, has_ca: bool) -> str:
    form = "an endpoint has the form http://host:port or https://host:port, without credentials or query"
    try:
        url = httpx.URL(endpoint)
    except httpx.InvalidURL:
        raise ValueError(form) from None
    if url.scheme not in ("http", "https") or not url.host or url.userinfo or url.query or url.fragment or (url.port or 0) > 65535:
        raise ValueError(form)
    if url.scheme == "https" and not has_ca:
        raise ValueError(f"{endpoint} needs ca_file: the client trusts no CA of the machine")
    if url.scheme == "http" and has_ca:
        raise ValueError(f"{endpoint} would be plaintext: with ca_file all endpoints must be https://")
    return str(url).rstrip("/")


def _pool_limits(connections: int | None) -> httpx.Limits:
    return httpx.Limits(max_connections=connections, max_keepalive_connections=connections, keepalive_expiry=limits.IDLE_TIMEOUT)


def _keepalive_options() -> list[tuple[int, int, int]]:
    known = [(socket.IPPROTO_TCP, getattr(socket, name), value) for name, value in limits.WATCH_KEEPALIVE.items() if hasattr(socket, name)]
    return [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1), *known]
