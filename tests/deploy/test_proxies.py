"""The examples of docs/proxies.md as they stand, but for addresses and directories, in front of the TLS cluster of docs/install.md. Each proxy passes on
what is long, large or refused. Hosts are stopped and killed behind it, and no client notices. HAProxy also balances the Redis protocol."""

import concurrent.futures
import contextlib
import json
import re
import signal
import ssl
import time
from pathlib import Path

import pytest

from tests.deploy.cluster import Door, Load, ask, lost
from tests.deploy.prepared import BALANCER, Prepared, block
from tests.support import proxies
from tests.support.harness import until
from tests.support.http import Response
from tests.support.resp import OK, Connection, Reply

pytestmark = [pytest.mark.proxies, pytest.mark.isolated, pytest.mark.needs("nginx", "haproxy", "openssl")]

PAGE = "docs/proxies.md"
REDIS = 7702
HOSTS = 3
# The limits of docs/api.md.
BATCH_BYTES, BATCH_LINES, WAIT_MS = 16 * 2**20, 1000, 60_000
# Longer than any request may take.
PATIENCE_S = 100
# How long nginx ejects a host.
EJECTION_S = 10


class Proxied:
    """A cluster with the files and the configuration of its proxy. The clients verify certificates."""

    bucket, url = "proxied", f"https://{BALANCER}"

    def __init__(self, name: str, hosts: Prepared) -> None:
        self.name, self.hosts = name, hosts
        hosts.shell(block(PAGE, "openssl req") + "cp atoll-cluster/ca.crt .")
        assert not (hosts.desk / "proxy.pem").stat().st_mode & 0o077, "others can read the private key"
        self.text = hosts.readdress("".join(proxies.examples(name))).replace("/etc/ssl/atoll", str(hosts.desk))
        self.door = Door(hosts.desk / "ca.crt", (hosts.desk / "atoll-cluster/admin-key").read_text().strip(), {"proxy": (BALANCER, 443)})

    def ask(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Response:
        return ask("proxy", method, path, body, PATIENCE_S, self.door, **headers)

    def redis(self, *command: str, address: str = BALANCER) -> Reply:
        with Connection(address, REDIS, self.door.tls) as link:
            return link.pipeline([("AUTH", self.door.key), command])[-1]

    def pause(self, host: int) -> None:
        self.hosts.signal(host, signal.SIGSTOP)
        # The signal takes effect later, and a thread can still respond until then.
        tasks = Path(f"/proc/{self.hosts.processes[host, 'router'].pid}/task")
        until("its router is stopped", 60, lambda: all("T (stopped)" in status.read_text() for status in tasks.glob("*/status")))

    def start(self, host: int) -> None:
        """Starts or resumes a host, and waits until all is well."""
        self.hosts.start(host)
        self.hosts.signal(host, signal.SIGCONT)
        until("it is back", 120, lambda: "healthy" in self.hosts.shell(f". atoll-cluster/client.env; atoll --endpoint {self.url} health --strict"))

    def serves(self) -> None:
        """Requests succeed at once, whichever host has its turn."""
        statuses = [self.ask("GET", "/v1/ring").status for _ in range(2 * HOSTS)]
        assert set(statuses) == {200}, f"other clients get {statuses}"


def check_verification(proxied: Proxied) -> None:
    """A proxy that expects another CA or another name forwards nothing."""
    proxied.hosts.shell(block("docs/install.md", "atoll prepare host-1").strip() + " --dir other")
    for text in (proxied.text.replace("/ca.crt", "/other/ca.crt"), re.sub(r"(proxy_ssl_name |verifyhost |str\()atoll", r"\1other", proxied.text)):
        with proxies.running(proxied.name, text, proxied.hosts.desk):
            until("the proxy answers", 60, lambda: bool(proxied.ask("GET", "/v1/ring")))
            answer = proxied.ask("GET", "/v1/ring")
            assert answer.status in (502, 503) and b"<html>" in answer.body, answer


def check_sentinel(proxied: Proxied) -> None:
    """The alternative in docs/failover.md: each router advertises an address that its certificate has."""
    for host in proxied.hosts.numbers():
        reply = proxied.redis("SENTINEL", "get-master-addr-by-name", "atoll", address=proxied.hosts.readdress(f"10.0.0.{host}"))
        address, port = (one.body.decode() for one in reply.body)
        assert int(port) == REDIS and proxied.redis("PING", address=address) == Reply("+", b"PONG")


def check_as_sent(proxied: Proxied) -> None:
    """Keys, the most metadata, and the `Host` that a browser's `Origin` must match go through."""
    meta = {f"x-atoll-meta-{i:02}": "m" * 126 for i in range(32)}
    for key in ("a//b", "a%2Fb%20c", "%C3%A9"):
        put = proxied.ask("PUT", f"/v1/kv/{proxied.bucket}/{key}", key.encode(), Origin=proxied.url, **meta)
        assert put.status == 204, (key, put.status, put.body)
        got = proxied.ask("GET", f"/v1/kv/{proxied.bucket}/{key}")
        assert got.body == key.encode() and meta.items() <= got.headers.items(), (key, got.status, got.body)


def check_batch(proxied: Proxied) -> None:
    """The largest batch is done, and a larger one is refused by Atoll."""
    def line(number: int, value: str) -> str:
        return json.dumps({"op": "put", "bucket": proxied.bucket, "key": f"{number:04}", "value": value}) + "\n"

    value = "v" * (BATCH_BYTES // BATCH_LINES - len(line(0, "")))
    body = "".join(line(number, value) for number in range(BATCH_LINES)).encode()
    answer = proxied.ask("POST", f"/v1/batch?timeout_ms={WAIT_MS}", body)
    assert answer.status == 200, (answer.status, answer.body[:200])
    assert [json.loads(one)["status"] for one in answer.body.splitlines()] == [204] * BATCH_LINES, answer.body[:200]
    answer = proxied.ask("POST", "/v1/batch", body + line(BATCH_LINES, value).encode())
    assert answer.status == 413 and b"payload_too_large" in answer.body, (answer.status, answer.body[:200])
    print(f"{len(body)} bytes")


def check_watches(proxied: Proxied) -> None:
    """Quiet watches of the default time and of the longest end with 304, two of each at every host."""
    path = f"/v1/kv/{proxied.bucket}/quiet"
    assert proxied.ask("PUT", f"{path}?w=all&timeout_ms={WAIT_MS}", b"v").status == 204
    context = proxied.ask("GET", f"{path}?r=all&timeout_ms={WAIT_MS}").context
    queries = ["watch"] * 2 * HOSTS + [f"watch&timeout_ms={WAIT_MS}"] * 2 * HOSTS
    with concurrent.futures.ThreadPoolExecutor(len(queries)) as pool:
        statuses = list(pool.map(lambda query: proxied.ask("GET", f"{path}?{query}", X_Atoll_Context=context).status, queries))
    assert set(statuses) == {304}, statuses
    proxied.serves()
    print(f"{len(queries)} quiet watches")


def check_refusal(proxied: Proxied) -> None:
    """A 503 that every router gives reaches its client as it is, and no other client."""
    storage = proxied.hosts.processes[3, "storage-node"]
    storage.terminate()
    storage.wait()
    try:
        for _ in range(HOSTS):
            answer = proxied.ask("PUT", f"/v1/kv/{proxied.bucket}/refused?pw=all", b"v")
            assert answer.status == 503 and b"quorum_unavailable" in answer.body, (answer.status, answer.body[:200])
            proxied.serves()
    finally:
        proxied.start(3)


def check_failover(proxied: Proxied) -> None:
    """Stops a host in good order and kills another, under load."""
    with Load(4, proxied.door) as load:
        load.progress("all is well")
        for fault, host in ((proxied.hosts.stop, 2), (proxied.hosts.kill, 3)):
            fault(host)
            time.sleep(2)
            proxied.start(host)
        load.progress("all are back")
    assert not load.failures, load.failures[:5]
    missing = lost(load.acked, door=proxied.door)
    assert not missing, missing[:5]
    print(f"{load.count()} writes, none failed or lost, none twice")


def check_frozen_host(proxied: Proxied) -> None:
    """While one request waits for a frozen host, later requests go to the other hosts."""
    # Earlier checks have hosts ejected. nginx then uses the backup entries, whose connections it counts separately.
    time.sleep(EJECTION_S + 1)
    requests = []
    with concurrent.futures.ThreadPoolExecutor(4 * HOSTS) as pool:
        proxied.pause(3)
        try:
            for _ in range(4 * HOSTS):
                requests.append(pool.submit(proxied.ask, "GET", "/v1/ring"))
                concurrent.futures.wait(requests[-1:], timeout=15)
            waiting = sum(not request.done() for request in requests)
        finally:
            proxied.start(3)
    # With `shutdown-sessions`, HAProxy ends that wait by closing the connection.
    closed = [request for request in requests if "shutdown-sessions" in proxied.text and isinstance(request.exception(), ConnectionError)]
    assert waiting + len(closed) <= 1
    assert {request.result().status for request in requests if request not in closed} == {200}


def check_sessions(proxied: Proxied) -> None:
    """Over the Redis protocol: a host stops, dies or hangs. Its connections end, the others stay, and new ones find the session."""
    hosts = proxied.hosts
    hosts.shell(block(PAGE, "atoll prepare"))
    hosts.unpack("-certificate.tar")

    def is_open(link: Connection) -> bool:
        # A connection that stays and hangs is a TimeoutError.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            return link.pipeline([("AUTH", proxied.door.key), ("PING",)]) == [OK, Reply("+", b"PONG")]
        return False

    def spread(stack: contextlib.ExitStack) -> list[Connection]:
        """Connects until every router has a connection."""
        until("earlier connections are closed", 60, lambda: not any(hosts.metric(host, "router", "atoll_redis_connections") for host in hosts.numbers()))
        links = []

        def one_more() -> bool:
            links.append(stack.enter_context(Connection(BALANCER, REDIS, proxied.door.tls)))
            return is_open(links[-1]) and all(hosts.metric(host, "router", "atoll_redis_connections") for host in hosts.numbers())

        until("every router has a connection", 60, one_more)
        return links

    for fault, host in ((hosts.stop, 2), (hosts.kill, 3), (proxied.pause, 1)):
        with contextlib.ExitStack() as stack:
            links, value = spread(stack), fault.__name__
            until("a session is stored", 60, lambda value=value: proxied.redis("SET", "session", value, "EX", "1800") == OK)
            fault(host)
            left = [link for link in links if is_open(link)]
            assert 0 < len(left) < len(links), f"{value}: {len(left)} of {len(links)} connections are left"
            for _ in range(2 * HOSTS):
                reply = proxied.redis("GET", "session")
                assert reply == Reply("$", value.encode()), f"{value}: {reply}"
            proxied.start(host)


@contextlib.contextmanager
def without_quorum(proxied: Proxied):
    """Kills two of the three storage nodes."""
    for host in (2, 3):
        proxied.hosts.kill(host, "storage-node")
    try:
        yield
    finally:
        proxied.hosts.start(2)
        proxied.start(3)


def check_outcome_covers_all_attempts(proxied: Proxied) -> None:
    """The first attempt reaches one replica. The proxy's retries are rejected before they write anything."""
    # Nothing is stored if the failure is detected before the first write. The scenario is then repeated.
    for run in range(5):
        paths = [f"/v1/kv/{proxied.bucket}/partial-{run}-{number}" for number in range(6)]
        with without_quorum(proxied):
            outcomes = {path: json.loads(proxied.ask("PUT", path, b"v").body)["outcome"] for path in paths}
        if stored := [path for path in paths if proxied.ask("GET", f"{path}?r=all").status == 200]:
            break
    assert {outcomes[path] for path in stored} == {"unknown"}, (stored, outcomes)


def check_region_failover(proxied: Proxied) -> None:
    """A client with fallback endpoints receives the response that makes it fail over."""
    def put() -> Response:
        return proxied.ask("PUT", f"/v1/kv/{proxied.bucket}/elsewhere", b"v", X_Atoll_Require_Serving="region")

    until("the region serves", 30, lambda: put().status == 204)
    with without_quorum(proxied):
        until("the region reports the outage", 30, lambda: "x-atoll-not-serving" in (response := put()).headers and b'"not_applied"' in response.body)


HTTP = [check_as_sent, check_batch, check_watches, check_refusal, check_failover, check_frozen_host, check_outcome_covers_all_attempts, check_region_failover]
CHECKS = {"nginx": HTTP, "haproxy": [check_sentinel, check_sessions, *HTTP]}


@pytest.mark.parametrize("addresses", ["ip", "dns"])
@pytest.mark.parametrize("name", CHECKS)
def test_proxy(binary, name, addresses, only=""):
    """The checks share a cluster. `--set=only=batch` selects by name."""
    settings = block(PAGE, "METRICS_LISTEN=") + block("docs/install.md", "ROUTER_OPTIONS=") if name == "haproxy" else ""
    with Prepared(binary, addresses == "dns", settings) as hosts:
        proxied = Proxied(name, hosts)
        check_verification(proxied)
        with proxies.running(name, proxied.text, hosts.desk):
            until("the proxy forwards", 60, lambda: (answer := proxied.ask("GET", "/v1/ring")).status == 200 or answer)
            for check in CHECKS[name]:
                if only in check.__name__:
                    print(check.__name__, flush=True)
                    check(proxied)
