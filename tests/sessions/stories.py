"""Logged-in users, and the proxy in front of the routers."""

import contextlib
import re
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.sessions.apps import App, Browser
from tests.support.harness import eventually, free_ports
from tests.support.hosts import SUBNET, Hosts
from tests.support.resp import Connection, Reply
from tests.support.tools import ROOT

REDIS = 7702
SETTINGS = {"router": {"redis.listen": f"0.0.0.0:{REDIS}"}}
# The two instances of each application.
NEAR, FAR = 0, 1
DOCS = ROOT / "docs"
BEGUN = time.monotonic()
Ask = Callable[..., Reply]


def passed(what: str, apps: list[App]) -> None:
    """Says so, with the answers other than 200 since the last time."""
    print(f"ok   {what} [{time.monotonic() - BEGUN:.0f} s]", flush=True)
    for app in apps:
        if app.failures:
            print(f"     {app.name} answered {', '.join(f'{answer} ({count})' for answer, count in app.failures.items())}", flush=True)
            app.failures.clear()


def server(address: str, port: int = REDIS, tls: ssl.SSLContext | None = None, key: str = "") -> Ask:
    """Asks a router about the database of an application, until the reply is no error."""

    def once(app: App, words: tuple) -> Reply:
        with Connection(address, port, tls) as connection:
            replies = connection.pipeline([*([("AUTH", key)] if key else []), ("SELECT", str(app.database)), words])
        if errors := [str(reply) for reply in replies if reply.is_error()]:
            raise OSError(errors)
        return replies[-1]

    return lambda app, *words: eventually(f"{address} answers {words}", lambda: once(app, words))


class User(Browser):
    """A browser that has logged in, and the key of its session."""

    def __init__(self, app: App, user: str, ask: Ask):
        super().__init__(app, user)

        def keys() -> set[bytes]:
            return {key.body for key in ask(app, "KEYS", "*").body}

        # A request that had to be repeated can have left a second session, or lost the one of the form.
        for _ in range(3):
            before, self.cookie = keys(), ""
            self.log_in(NEAR)
            if len(new := keys() - before) == 1 and self.ask(NEAR, "/me")[1] == f"{user} none":
                (self.key,) = new
                return
        raise AssertionError(f"{self}: a login leaves {new}")

    def arrives(self, asks: list[Ask]) -> None:
        """Waits until the other region has all of the login. That can be several writes, and the key exists after the first."""

        def content(ask: Ask) -> list[str]:
            if self.app.name == "spring":
                return sorted(map(str, ask(self.app, "HGETALL", self.key).body))
            return [str(ask(self.app, "GET", self.key))]

        eventually(f"{self} reaches the other region", lambda: content(asks[FAR]) == content(asks[NEAR]))

    def is_stored(self, ask: Ask) -> bool:
        if self.app.name in ("php", "laravel"):
            # These store an anonymous session under a cookie that they do not know.
            return self.user.encode() in (ask(self.app, "GET", self.key).body or b"")
        return ask(self.app, "EXISTS", self.key).body == b"1"

    def slides(self, instance: int, ask: Ask) -> None:
        """A request that only reads moves the end of the session."""

        def end() -> tuple[float, float]:
            """The earliest and the latest time that it can be."""
            before, left_ms, after = time.monotonic(), int(ask(self.app, "PTTL", self.key).body), time.monotonic()
            assert left_ms > 0, f"{self}: PTTL is {left_ms}"
            return before + left_ms / 1000, after + left_ms / 1000

        # By a second: more than hosts differ, or stores round.
        later = end()[1] + 1
        eventually(f"the session of {self} slides", lambda: self.is_known(instance) or end()[0] > later)

    def log_out(self, instance: int, ask: Ask) -> None:
        """Repeats a logout that fails: it may have removed the session all the same."""

        def is_done() -> bool:
            status, _, _ = self.ask(instance, "/logout")
            return status == 200 or (status == 401 and not self.is_stored(ask))

        eventually(f"{self} logs out", is_done)

    def is_refused(self, instance: int, *paths: str) -> None:
        """None of these requests succeeds."""
        for path in paths:
            assert self.ask(instance, path)[0] != 200, f"{self}: {path} succeeds"

    def is_gone(self, asks: list[Ask]) -> None:
        """No router has the session, and no instance takes its cookie."""
        assert not any(stored := [self.is_stored(ask) for ask in asks]), f"the session of {self} is back: {stored}"
        for instance in range(len(self.app.ports)):

            def is_unknown(instance: int = instance) -> bool:
                status, _, _ = self.ask(instance, "/me")
                assert status != 200, f"{self} is logged in again"
                return status == 401

            eventually(f"{self} is asked to log in", is_unknown)

    def is_kept(self, asks: list[Ask]) -> None:
        """Every router has the session, and every instance knows it."""
        assert all(stored := [self.is_stored(ask) for ask in asks]), f"the session of {self} is lost: {stored}"
        for instance in range(len(self.app.ports)):
            self.is_known(instance)


@contextlib.contextmanager
def haproxy(hosts: Hosts) -> Iterator[int]:
    """Its port. It has the settings of docs/proxies.md, at other addresses."""
    port, file = free_ports("127.0.0.1", [0]), Path(hosts.folder.name) / "haproxy.cfg"
    (text,) = (block for block in re.findall(r"```haproxy\n(.*?)```", (DOCS / "proxies.md").read_text(), re.DOTALL) if "mode tcp" in block)
    file.write_text(text.replace(f"bind :{REDIS}", f"bind 127.0.0.1:{port}").replace("10.0.0.", f"{SUBNET}."))
    with subprocess.Popen(["haproxy", "-q", "-db", "-f", file]) as process:
        try:
            yield port
        finally:
            process.kill()
