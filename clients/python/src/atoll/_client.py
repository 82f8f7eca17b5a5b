"""The settings of a client, and what the synchronous and the asynchronous client have in common."""

import contextlib
import os
import ssl
import threading
import time
import weakref
from collections.abc import Iterable

from . import _blocking
from . import _limits as limits
from ._api_key import ApiKey
from ._call import Caller
from ._endpoints import parse_endpoints
from ._pool import Pools
from ._probes import look_for_recovery
from ._process import PerProcess
from ._regions import Regions
from ._slots import Slots
from ._steps import Done, Plan, resume


class BaseClient:
    """The common part of the synchronous and the asynchronous client."""

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        fallback_endpoints: str | Iterable[str] | None = None,
        api_key: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        system_ca: bool = False,
        timeout: float = limits.TIMEOUT_DEFAULT,
    ) -> None:
        """Nothing is sent before the first call.

        Args:
            endpoints: URLs of routers. With several, calls go on if a host fails.
            fallback_endpoints: URLs of routers of a second region. Calls go there when no router of `endpoints` can serve, until they have caught up.
            api_key: The API key to authenticate with.
            ca_file: A PEM file with the CAs of `https://` endpoints.
            system_ca: Trust the CAs of the system, alone or beside those of `ca_file`.
            timeout: Seconds for a call, with all its attempts. At most 60.
        """
        key = ApiKey(api_key)
        del api_key
        key.prepare()
        has_ca = system_ca or ca_file is not None
        urls = parse_endpoints(endpoints, has_ca)
        if not urls:
            raise ValueError("a client needs at least one endpoint")
        fallback_urls = parse_endpoints(fallback_endpoints or (), has_ca)
        if shared := set(urls) & set(fallback_urls):
            raise ValueError(f"{min(map(str, shared))} is in both endpoints and fallback_endpoints")
        self._caller = Caller(Regions(urls, fallback_urls), {"user-agent": "atoll-client-python"}, timeout)
        self._pools = Pools(_tls_context(ca_file, system_ca) if has_ca else None, key)
        self._call_slots = PerProcess(lambda: Slots(lambda: limits.ASYNC_CALLS_MAX))
        self._lookout = PerProcess(dict[str, threading.Thread])

    @property
    def is_on_fallback(self) -> bool:
        """True while calls go to `fallback_endpoints`."""
        return self._caller.regions.target.region not in (None, self._caller.regions.first)

    def _close(self) -> None:
        """Calls and iterators keep the pools that they began with, and end with them. Later ones get new connections."""
        pools = self._pools
        self._pools = pools.successor()
        pools.close()

    def _with_way_back[T](self, plan: Plan[T], pools: Pools) -> Plan[T]:
        """The same plan. While a region does not serve or is behind, it makes sure that a thread probes it."""
        try:
            while True:
                step = resume(plan)
                if self._caller.regions.needs_probes:
                    self._start_lookout(pools)
                if isinstance(step, Done):
                    return step.result
                yield step
        finally:
            plan.close()

    def _start_lookout(self, pools: Pools) -> None:
        # The asynchronous client has a thread too, because its event loops may each live for only one call.
        running = self._lookout.get()
        if "thread" in running:
            return
        thread = threading.Thread(target=_look_while_gone, args=(weakref.ref(self), pools, running), name="atoll-ping", daemon=True)
        try:
            if running.setdefault("thread", thread) is thread:
                thread.start()
        except BaseException as error:
            if running.get("thread") is thread:
                running.clear()
            # A process that is ending or has too many threads starts none. The call goes on, and the next one tries again.
            if not isinstance(error, RuntimeError):
                raise


def _look_while_gone(reference: weakref.ref[BaseClient], pools: Pools, running: dict[str, threading.Thread]) -> None:
    """Ends when both regions have recovered, or the client is closed or dropped."""
    try:
        # Closed pools raise this.
        with contextlib.suppress(RuntimeError):
            while True:
                time.sleep(limits.PING_INTERVAL)
                client = reference()
                if client is None or not client._caller.regions.needs_probes:
                    return
                _blocking.run(look_for_recovery(client._caller.regions, client._caller.headers), pools)
                del client
    finally:
        running.clear()


def _tls_context(ca_file: str | os.PathLike[str] | None, system_ca: bool) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.set_alpn_protocols(["http/1.1"])
    # The file may have an intermediate CA without its root, as the hosts allow.
    tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if system_ca:
        tls.load_default_certs()
    if ca_file is None:
        return tls
    try:
        tls.load_verify_locations(ca_file)
    except OSError as error:
        raise ValueError(f"ca_file {os.fspath(ca_file)!r} cannot be read as PEM: {error}") from error
    return tls
