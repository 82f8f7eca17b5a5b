"""Valkey and Atoll, for tests that use both."""

import contextlib
import pathlib
import subprocess
from collections.abc import Iterator

from tests.support.harness import Dev, eventually, free_base, free_ports
from tests.support.resp import Connection, Reply
from tests.support.tools import valkey_programs

HOSTS = 3
LOOPBACK = "127.0.0.1"


@contextlib.contextmanager
def valkey(folder: pathlib.Path, *options: object, sentinel_of: int | None = None) -> Iterator[int]:
    """A server of Valkey that keeps nothing, or a Sentinel for the master `atoll` at that port."""

    def answers() -> bool:
        with Connection(LOOPBACK, port) as link:
            return link.ask("PING") == Reply("+", b"PONG")

    programs = valkey_programs()
    port = free_ports(LOOPBACK, [0])
    command = [f"{programs}/valkey-server", "--bind", LOOPBACK, "--port", str(port), "--dir", folder, "--save", "", *map(str, options)]
    if sentinel_of:
        settings = folder / f"sentinel-{port}.conf"
        settings.write_text(f"bind {LOOPBACK}\nport {port}\ndir {folder}\nsentinel monitor atoll {LOOPBACK} {sentinel_of} 2\n")
        command = [f"{programs}/valkey-sentinel", settings]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        try:
            eventually("Valkey answers", answers, pause_s=0.05)
            yield port
        finally:
            process.kill()


@contextlib.contextmanager
def atoll(binary: pathlib.Path, folder: pathlib.Path) -> Iterator[int]:
    """`atoll dev`, with all keys relaxed."""
    base = free_base(HOSTS)
    with Dev(binary, folder / "data", "--hosts", HOSTS, "--base-port", base, "--relaxed-prefix", "*"):
        yield base + 2
