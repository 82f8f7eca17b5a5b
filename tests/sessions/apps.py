"""The applications of `apps/`: how each is started, and a browser for their routes."""

import collections
import contextlib
import os
import socket
import subprocess
import time
import urllib.parse
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.support.harness import eventually, free_ports
from tests.support.http import request

SOURCES = Path(__file__).resolve().parent / "apps"
# A busy machine can stand still for seconds.
PATIENCE_S = 60
# Two JVMs can take minutes to start on a busy machine. An application that ends is noticed sooner.
START_S = 300
COMMANDS = {
    "django": "env PYTHONPATH={cache}/python {cache}/python/bin/python {sources}/python/django_app.py",
    "flask": "env PYTHONPATH={cache}/python {cache}/python/bin/python {sources}/python/flask_app.py",
    "express": "node {cache}/node/app.mjs",
    "ioredis": "node {cache}/node/ioredis/app.mjs",
    "spring": "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -jar {cache}/spring/target/app.jar",
    "scs": "{cache}/go/app",
    "php": "php -c {cache}/php/php.ini -S 127.0.0.1:{port} {cache}/php/plain.php",
    "laravel": "php -d display_errors=0 -S 127.0.0.1:{port} {cache}/laravel/laravel.php",
    "rails": "ruby {cache}/rails/rails_app.rb",
}
# Three at a time: on two busy cores, all of them take minutes to start.
GROUPS = [["django", "flask", "express"], ["ioredis", "spring", "scs"], ["php", "laravel", "rails"]]


class App(NamedTuple):
    """An application that runs: one instance for each server. It has a database of its own."""

    name: str
    database: int
    ports: list[int]
    # The answers other than 200.
    failures: collections.Counter


def save_path(url: str) -> str:
    """The URL as PHP's handler of sessions spells it."""
    parts = urllib.parse.urlsplit(url)
    scheme = {"redis": "tcp", "rediss": "tls"}[parts.scheme]
    return f"{scheme}://{parts.hostname}:{parts.port}?database={parts.path[1:]}" + (f"&auth={parts.password}" if parts.password else "")


@contextlib.contextmanager
def running(names: list[str], servers: list[str], cache: Path, folder: Path, other_server: str = "", **environment: str) -> Iterator[list[App]]:
    """These applications, each once for each server: `redis://HOST:PORT`. A failure shows the ends of their logs.

    `other_server` holds the cache and the queue, which only the routes /work and /clear use. By default they share the server of the sessions."""
    ports = iter(range(free_ports("127.0.0.1", range(len(names) * len(servers))), 2**16))
    apps = [App(name, database, [next(ports) for _ in servers], collections.Counter()) for database, name in enumerate(names)]
    processes = {}
    try:
        for app in apps:
            for port, server in zip(app.ports, servers, strict=True):
                url, log = f"{server}/{app.database}", folder / f"{app.name}-{port}.log"
                command = [word.format(cache=cache, sources=SOURCES, port=port) for word in COMMANDS[app.name].split()]
                settings = {"SESSION_REDIS_URL": url, "SAVE_PATH": save_path(url), "SESSION_SECRET": "for tests", "PORT": str(port)}
                settings["REDIS_URL"] = f"{other_server or server}/{app.database}"
                # Python compiles its libraries once, in the cache.
                settings["PYTHONDONTWRITEBYTECODE"] = ""
                with open(log, "wb") as output:
                    processes[log] = subprocess.Popen(
                        command, cwd=folder, env=os.environ | settings | environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
                    )

        def all_listen() -> bool:
            assert not (ended := [log.stem for log, process in processes.items() if process.poll() is not None]), f"ended: {ended}"
            for port in (port for app in apps for port in app.ports):
                socket.create_connection(("127.0.0.1", port)).close()
            return True

        eventually("the applications listen", all_listen, START_S)
        yield apps
    except Exception:
        for log in processes:
            print(f"--- {log.stem}", log.read_text(errors="replace")[-1_500:], sep="\n")
        raise
    finally:
        for process in processes.values():
            process.kill()
            process.wait()


def each(things: list, work: Callable) -> list:
    """Does the work for all at once."""
    with ThreadPoolExecutor(len(things)) as threads:
        return list(threads.map(work, things))


class Browser:
    """A user of an application. It keeps the cookie of its login whatever it is told later, as a thief of that cookie would."""

    def __init__(self, app: App, user: str):
        self.app, self.user, self.note, self.cookie = app, user, "none", ""

    def __repr__(self) -> str:
        return f"{self.user} of {self.app.name}"

    def ask(self, instance: int, path: str) -> tuple[int, str, str]:
        """One request: the status, the text, and the cookie that the browser should have now. A failure is counted."""
        answer = request("GET", f"http://127.0.0.1:{self.app.ports[instance]}{path}", None, {"Cookie": self.cookie} if self.cookie else {}, PATIENCE_S)
        cookie = answer.headers.get("set-cookie", self.cookie).partition(";")[0]
        if answer.status == 302:
            answer = request("GET", f"http://127.0.0.1:{self.app.ports[instance]}{answer.headers['location']}", None, {"Cookie": cookie}, PATIENCE_S)
        if answer.status != 200:
            self.app.failures[f"{answer.status}{'' if cookie == self.cookie else ' with another cookie'}"] += 1
        return answer.status, answer.text, cookie

    def insist(self, instance: int, path: str) -> tuple[str, str]:
        """Repeats a request until it succeeds: a stall of the machine can fail any. The text and the cookie."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            status, text, cookie = self.ask(instance, path)
            if status == 200:
                return text, cookie
            assert time.monotonic() < deadline, f"{self}: {path}: {status} {text[:300]}"
            time.sleep(0.2)

    def log_in(self, instance: int) -> None:
        """Gets the form, and with it a session. The login gives that a new id."""
        _, self.cookie = self.insist(instance, "/form")
        anonymous, (_, self.cookie) = self.cookie, self.insist(instance, f"/login?user={self.user}")
        assert self.cookie != anonymous, f"{self} has kept its id"

    def write(self, instance: int, note: str) -> None:
        """Changes the session."""
        self.insist(instance, f"/note?text={note}")
        self.note = note

    def is_known(self, instance: int) -> None:
        """The session is there, with its last change."""
        text, _ = self.insist(instance, "/me")
        assert text == f"{self.user} {self.note}", f"{self} with the note {self.note} is told {text!r}"
