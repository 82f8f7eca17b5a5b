"""Clients leave a host that cannot serve: behind the proxies of docs/proxies.md, and through Sentinel."""

import contextlib
import os
import secrets
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.sessions.apps import SOURCES, each, running
from tests.sessions.install import install
from tests.sessions.stories import NEAR, REDIS, SETTINGS, User, haproxy, passed, server
from tests.support import proxies
from tests.support.harness import Dev, eventually, free_base, free_ports
from tests.support.hosts import ROUTER, SUBNET, Hosts, sh
from tests.support.http import request
from tests.support.resp import OK, Connection

pytestmark = [pytest.mark.sessions, pytest.mark.isolated, pytest.mark.needs("haproxy", "nginx")]

# Clients have left a host so long after it was cut off.
FAILOVER_S = 10
PATIENCE_S = 120
JAVA = "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp {cache}/java:{cache}/java/lib/* Sentinel"
CLIENTS = {
    "redis-py": "{cache}/python/bin/python {sources}/python/sentinel.py",
    "ioredis": "node {cache}/node/sentinel.mjs",
    "go-redis": "{cache}/go/sentinel/sentinel",
    "lettuce": f"{JAVA} lettuce",
    "jedis": f"{JAVA} jedis",
}


@pytest.fixture
def cache():
    return install("django", "ioredis", "scs", "java")


def call(url: str, method: str = "GET", body: bytes | None = None) -> tuple[int, str]:
    response = request(method, url, body, timeout=PATIENCE_S)
    return response.status, response.text


def reports(hosts: Hosts, k: int, text: str) -> None:
    eventually(f"/servingz of host {k} says {text!r}", lambda: text in call(f"{hosts.url(k, ROUTER + 1)}/servingz")[1])


def cut_off(hosts: Hosts, k: int) -> None:
    hosts.cut([other for other in hosts.numbers() if other != k], [k])


@contextlib.contextmanager
def http_proxy(name: str, folder: Path) -> Iterator[str]:
    """The URL of a proxy with the first example for it in docs/proxies.md."""
    address = f"127.0.0.1:{free_ports('127.0.0.1', [0])}"
    with proxies.running(name, proxies.without_tls(proxies.examples(name)[0], address).replace("10.0.0.", f"{SUBNET}."), folder):
        eventually(f"{name} responds", lambda: call(f"http://{address}/v1/ring")[0] == 200)
        yield f"http://{address}"


def test_proxies(binary: Path, cache: Path) -> None:
    """A host is cut off while the proxies still reach it. Then it is the only one left."""
    with Hosts(binary, 3, settings=SETTINGS) as hosts, haproxy(hosts) as port, contextlib.ExitStack() as stack:
        folder = Path(hosts.folder.name)
        urls = [stack.enter_context(http_proxy(name, folder)) for name in ("haproxy", "nginx")]
        apps = stack.enter_context(running(["django"], [f"redis://127.0.0.1:{port}"], cache, folder))
        users = [User(apps[0], f"user{number}", server(hosts.ip(1))) for number in range(30)]
        idle = stack.enter_context(Connection(hosts.ip(3), REDIS))
        passed("logins", apps)

        cut_off(hosts, 3)
        time.sleep(FAILOVER_S)
        statuses = [user.ask(NEAR, "/me")[0] for _ in range(5) for user in users]
        assert set(statuses) == {200}, apps[0].failures
        assert idle.stream.read() == b""
        reports(hosts, 3, "no_quorum: 1 of 3")
        assert hosts.is_ready(3)
        for url in urls:
            assert {call(f"{url}/v1/kv/notes/{number}?w=1", "PUT", b"v")[0] for number in range(12)} == {204}, url
        # No request has passed the router of host 3.
        forwards = hosts.metric(3, "router", "atoll_router_forwards_total")
        assert {call(f"{url}/v1/kv/notes/{number}?r=1")[0] for url in urls for number in range(12)} == {200}
        assert hosts.metric(3, "router", "atoll_router_forwards_total") == forwards
        passed(f"{FAILOVER_S} s after a host is cut off, no request fails or goes to it", apps)

        hosts.kill(1)
        hosts.kill(2)
        for url in urls:
            eventually("the last host takes writes", lambda url=url: call(f"{url}/v1/kv/notes/last?w=1", "PUT", b"v")[0] == 204)
        time.sleep(FAILOVER_S)
        for url in urls:
            assert {call(f"{url}/v1/kv/notes/last{number}?w=1", "PUT", b"v")[0] for number in range(12)} == {204}, url
            assert call(f"{url}/v1/cluster")[0] == 200
            assert "quorum_unavailable" in call(f"{url}/v1/kv/notes/refused", "PUT", b"v")[1]
        passed("no host can serve: w=1 and operators get through", apps)

        hosts.heal()
        hosts.start(1)
        reports(hosts, 3, "ok\n")
        each(users, lambda user: user.is_known(NEAR))
        passed("a second host returns, and so do the sessions", apps)


def test_retries(binary: Path, cache: Path) -> None:
    """With the retry options of docs/redis.md, Django keeps its users during the failover too."""
    with (
        Hosts(binary, 3, settings=SETTINGS) as hosts,
        haproxy(hosts) as port,
        running(["django"], [f"redis://127.0.0.1:{port}"], cache, Path(hosts.folder.name)) as apps,
    ):
        users = [User(apps[0], f"user{number}", server(hosts.ip(1))) for number in range(6)]
        cut_off(hosts, 3)
        end = time.monotonic() + FAILOVER_S

        def browse(user: User) -> None:
            while time.monotonic() < end:
                status, _, cookie = user.ask(NEAR, "/me")
                assert status != 401 and cookie == user.cookie, (status, cookie)

        each(users, browse)
        passed("nobody is logged out while clients leave a host", apps)


def test_steady(binary: Path) -> None:
    """Neither overload nor a short stall of the peers nor a long one of a router fails the check."""
    with Hosts(binary, 3, settings=SETTINGS) as hosts:
        for k in hosts.numbers():
            reports(hosts, k, "ok\n")
        logged = {k: len(hosts.log(k, "router")) for k in hosts.numbers()}
        hosts.bench(15, "--clients", 600)
        for stalled, seconds in (([2, 3], 3), ([1], 8), ([1, 2, 3], 8)):
            for number, pause in ((signal.SIGSTOP, seconds), (signal.SIGCONT, 3)):
                for k in stalled:
                    hosts.signal(k, number)
                time.sleep(pause)
        for k, length in logged.items():
            assert "cannot serve" not in (log := hosts.log(k, "router")[length:]), log
        passed("the check holds under load and through stalls", [])


@contextlib.contextmanager
def clients(cache: Path, folder: Path, routers: list[str], **environment: str) -> Iterator[Callable[..., None]]:
    """Starts all clients. Yields a function that waits until each has written and read."""
    environment = os.environ | environment | {"ROUTERS": ",".join(routers)}
    processes = {}

    def stores(name: str) -> bool:
        process, value = processes[name], secrets.token_hex(4)
        print(value, file=process.stdin, flush=True)
        assert select.select([process.stdout], [], [], PATIENCE_S)[0], f"{name} hangs"
        if (line := process.stdout.readline().strip()) != value:
            raise OSError(line)
        return True

    def work(what: str, but: str = "") -> None:
        begun = time.monotonic()

        def wait(name: str) -> str:
            eventually(f"{what}: {name} works", lambda: stores(name), PATIENCE_S)
            return f"{name} {time.monotonic() - begun:.0f} s"

        passed(f"{what}: {', '.join(each([name for name in CLIENTS if name != but], wait))}", [])

    try:
        for name, line in CLIENTS.items():
            command = [word.format(cache=cache, sources=SOURCES) for word in line.split()]
            with open(folder / f"{name}.log", "wb") as log:
                processes[name] = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        work("discovery")
        yield work
    except Exception:
        for name in processes:
            print(f"--- {name}", (folder / f"{name}.log").read_text(errors="replace")[-800:], sep="\n")
        raise
    finally:
        for process in processes.values():
            process.kill()
            process.wait()


def test_sentinel(binary: Path, cache: Path) -> None:
    """Each host fails in turn, so the one that a client uses does too."""
    with (
        Hosts(binary, 3, settings=SETTINGS) as hosts,
        clients(cache, Path(hosts.folder.name), [hosts.address(k, REDIS) for k in hosts.numbers()]) as work,
    ):
        faults = {
            "is cut off": (lambda k: cut_off(hosts, k), lambda _: hosts.heal()),
            "loses its router": (lambda k: hosts.kill(k, "router"), hosts.start),
            "vanishes": [lambda k, state=state: sh("ip", "link", "set", f"h{k}", state) for state in ("down", "up")],
            "hangs": (lambda k: hosts.signal(k, signal.SIGSTOP), lambda k: hosts.signal(k, signal.SIGCONT)),
        }
        for fault, (begin, end) in faults.items():
            for k in hosts.numbers():
                begin(k)
                # Lettuce keeps a connection for as long as the other side's kernel responds.
                work(f"host {k} {fault}", but="lettuce" if fault == "hangs" else "")
                end(k)
                reports(hosts, k, "ok\n")


def test_minority(binary: Path, cache: Path) -> None:
    """Two of five hosts are cut off. They keep the clients that know no other router."""
    with Hosts(binary, 5, settings=SETTINGS) as hosts, Connection(hosts.ip(1), REDIS) as direct:
        eventually("a write succeeds", lambda: direct.ask("SET", "k", "v") == OK)
        # With strict quorums, the majority cannot serve a key that has two replicas on the other side.
        hosts.atoll("bucket", "set", "redis-0", "--delete-wins", "--pr", "0", "--pw", "0")
        hosts.cut([1, 2], [3, 4, 5])
        for k in hosts.numbers():
            reports(hosts, k, "minority: 2 of 5" if k < 3 else "ok\n")
        assert not direct.ask("PING").is_error()
        with clients(cache, Path(hosts.folder.name), [hosts.address(k, REDIS) for k in hosts.numbers()]):
            eventually("only the direct client stays", lambda: [hosts.metric(k, "router", "atoll_redis_connections") for k in (1, 2)] == [1, 0])


def test_secure(binary: Path, cache: Path) -> None:
    """Sentinel with TLS and an API key."""
    with tempfile.TemporaryDirectory(prefix="atoll-sessions-") as name:
        base, folder = free_base(3), Path(name)
        with Dev(binary, folder / "data", "--base-port", base, "--secure"):
            key, ca = (folder / "data/admin-key").read_text().strip(), str(folder / "data/ca.crt")
            store = ["-keystore", folder / "trust.p12", "-storepass", "for-tests"]
            subprocess.run(["keytool", "-importcert", "-noprompt", "-file", ca, *store], check=True, capture_output=True)
            java = f"-Djavax.net.ssl.trustStore={folder}/trust.p12 -Djavax.net.ssl.trustStorePassword=for-tests"
            routers = [f"localhost:{base + 100 * host + 2}" for host in range(3)]
            with clients(cache, folder, routers, API_KEY=key, SSL_CERT_FILE=ca, NODE_EXTRA_CA_CERTS=ca, JAVA_TOOL_OPTIONS=java) as work:
                for host in "123":
                    router = [host, "--service", "router", "--data", folder / "data"]
                    subprocess.run([binary, "dev", "stop", *router], check=True, capture_output=True)
                    work(f"router {host} stops")
                    subprocess.run([binary, "dev", "start", *router], check=True, capture_output=True)
