"""The examples of docs/proxies.md as they stand, but for addresses. Each proxy passes on what is long, large or refused. Hosts are
stopped and killed behind it, and no client notices. HAProxy also balances the Redis protocol."""

import concurrent.futures
import contextlib
import json
import pathlib
import re
import subprocess
import time
from typing import NamedTuple

import pytest

from tests.deploy.cluster import Door, Load, ask, lost
from tests.deploy.devcluster import in_clear
from tests.support.harness import free_ports, until
from tests.support.http import Response
from tests.support.resp import OK, Connection, Reply
from tests.support.tools import ROOT

pytestmark = [pytest.mark.proxies, pytest.mark.needs("nginx", "haproxy")]

HOSTS = 3
# The limits of docs/api.md.
BATCH_BYTES, BATCH_LINES, WAIT_MS = 16 * 2**20, 1000, 60_000
# Longer than any request may take.
PATIENCE_S = 100
# How long nginx ejects a host.
EJECTION_S = 10


class Proxied(NamedTuple):
    """A cluster behind a proxy, and a bucket that no other proxy has used."""

    atoll: pathlib.Path
    data: pathlib.Path
    base: int
    door: Door
    bucket: str

    def ask(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Response:
        return ask("proxy", method, path, body, PATIENCE_S, self.door, **headers)

    def dev(self, *words: str) -> None:
        subprocess.run([self.atoll, "dev", *words, "--data", self.data], check=True, capture_output=True, timeout=60)

    @property
    def url(self) -> str:
        address, port = self.door.hosts["proxy"]
        return f"http://{address}:{port}"

    def start(self, host: str, how: str = "start") -> None:
        """Starts or resumes a host, and waits until all is well."""
        self.dev(how, host)
        health = [self.atoll, "--endpoint", self.url, "health", "--strict"]
        until("it is back", 60, lambda: subprocess.run(health, check=False, capture_output=True).returncode == 0)

    def redis_connections(self, host: int) -> int:
        """Those of one router; hosts count from 0."""
        metrics = ask("router", "GET", "/metrics", door=Door(hosts={"router": ("127.0.0.1", self.base + 100 * host + 1)})).body
        return int(re.search(rb"^atoll_redis_connections (\d+)", metrics, re.MULTILINE)[1])

    def serves(self) -> None:
        """Requests succeed at once, whichever host has its turn."""
        statuses = [self.ask("GET", "/v1/ring").status for _ in range(2 * HOSTS)]
        assert set(statuses) == {200}, f"other clients get {statuses}"


def example(root: pathlib.Path, language: str, base: int, port: int) -> str:
    """The blocks of that language, for a cluster of this machine."""
    text = "".join(re.findall(rf"^```{language}\n(.*?)^```", (root / "docs/proxies.md").read_text(), re.MULTILINE | re.DOTALL))
    for host in range(HOSTS):
        router = base + 100 * host
        for offset in (0, 2):
            text = text.replace(f"10.0.0.{host + 1}:{7700 + offset} check port 7701", f"127.0.0.1:{router + offset} check port {router + 1}")
            text = text.replace(f"10.0.0.{host + 1}:{7700 + offset}", f"127.0.0.1:{router + offset}")
    assert "10.0.0" not in text, text
    text = text.replace("bind :7702", f"bind 127.0.0.1:{port + 2}")
    return text.replace("listen 80;", f"listen 127.0.0.1:{port};").replace("bind :80", f"bind 127.0.0.1:{port}")


def command(name: str, text: str, folder: pathlib.Path) -> list[str]:
    """How the proxy is started with it."""
    file = folder / f"{name}.conf"
    if name == "haproxy":
        file.write_text(text)
        return ["haproxy", "-db", "-f", str(file)]
    paths = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    file.write_text(f"daemon off; pid {folder}/pid; error_log stderr;\nevents {{}}\nhttp {{ access_log off; {paths}\n{text}\n}}\n")
    return ["nginx", "-c", str(file), "-e", "stderr"]


@pytest.fixture(scope="module", params=["nginx", "haproxy"])
def proxied(request, binary):
    with in_clear(binary, HOSTS) as (base, folder):
        # Workers of nginx have another user.
        folder.chmod(0o755)
        proxy, port = request.param, free_ports("127.0.0.1", (0, 2))
        proxied = Proxied(binary, folder / "data", base, Door(hosts={"proxy": ("127.0.0.1", port)}), proxy)
        with subprocess.Popen(command(proxy, example(ROOT, proxy, base, port), folder)) as process:
            try:
                until("the proxy answers", 20, lambda: proxied.ask("GET", "/v1/ring").status == 200)
                yield proxied
            finally:
                process.terminate()


def test_as_sent(proxied: Proxied) -> None:
    """Keys, the most metadata, and the `Host` that a browser's `Origin` must match go through."""
    meta = {f"x-atoll-meta-{i:02}": "m" * 126 for i in range(32)}
    for key in ("a//b", "a%2Fb%20c", "%C3%A9"):
        put = proxied.ask("PUT", f"/v1/kv/{proxied.bucket}/{key}", key.encode(), Origin=proxied.url, **meta)
        assert put.status == 204, (key, put.status, put.body)
        got = proxied.ask("GET", f"/v1/kv/{proxied.bucket}/{key}")
        assert got.body == key.encode() and meta.items() <= got.headers.items(), (key, got.status, got.body)


def test_batch(proxied: Proxied) -> None:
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


def test_watches(proxied: Proxied) -> None:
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


def test_refusal(proxied: Proxied) -> None:
    """A 503 that every router gives reaches its client as it is, and no other client."""
    proxied.dev("stop", "3", "--service", "storage-node")
    try:
        for _ in range(HOSTS):
            answer = proxied.ask("PUT", f"/v1/kv/{proxied.bucket}/refused?pw=all", b"v")
            assert answer.status == 503 and b"quorum_unavailable" in answer.body, (answer.status, answer.body[:200])
            proxied.serves()
    finally:
        proxied.start("3")


def test_failover(proxied: Proxied) -> None:
    """Stops a host in good order and kills another, under load."""
    with Load(4, proxied.door) as load:
        load.progress("all is well")
        for words in (("stop", "2"), ("stop", "3", "--kill")):
            proxied.dev(*words)
            time.sleep(2)
            proxied.start(words[1])
        load.progress("all are back")
    assert not load.failures, load.failures[:5]
    missing = lost(load.acked, door=proxied.door)
    assert not missing, missing[:5]
    print(f"{load.count()} writes, none failed or lost, none twice")


def test_frozen_host(proxied: Proxied) -> None:
    """While one request waits for a frozen host, later requests go to the other hosts."""
    # Earlier tests have hosts ejected. nginx then uses the backup entries, whose connections it counts separately.
    time.sleep(EJECTION_S + 1)
    requests = []
    with concurrent.futures.ThreadPoolExecutor(4 * HOSTS) as pool:
        proxied.dev("pause", "3")
        try:
            for _ in range(4 * HOSTS):
                requests.append(pool.submit(proxied.ask, "GET", "/v1/ring"))
                concurrent.futures.wait(requests[-1:], timeout=15)
            waiting = sum(not request.done() for request in requests)
        finally:
            proxied.start("3", "resume")
    assert waiting <= 1
    assert {request.result().status for request in requests} == {200}


@pytest.mark.parametrize("proxied", ["haproxy"], indirect=True)
def test_sessions(proxied: Proxied) -> None:
    """Over the Redis protocol: a host stops, dies or hangs. Its connections end, the others stay, and new ones find the session."""
    address, port = proxied.door.hosts["proxy"]

    def is_open(link: Connection) -> bool:
        # A connection that stays and hangs is a TimeoutError.
        with contextlib.suppress(ConnectionError):
            return link.ask("PING") == Reply("+", b"PONG")
        return False

    def spread(stack: contextlib.ExitStack) -> list[Connection]:
        """Connects until every router has a connection."""
        links = []

        def one_more() -> bool:
            links.append(stack.enter_context(Connection(address, port + 2)))
            return is_open(links[-1]) and all(proxied.redis_connections(host) for host in range(HOSTS))

        until("every router has a connection", 60, one_more)
        return links

    for fault, remedy in ((("stop", "2"), "start"), (("stop", "3", "--kill"), "start"), (("pause", "1"), "resume")):
        with contextlib.ExitStack() as stack:
            links, value = spread(stack), " ".join(fault)
            until("a session is stored", 60, lambda value=value: proxied.door.redis("proxy", "SET", "session", value, "EX", "1800") == OK)
            proxied.dev(*fault)
            left = [link for link in links if is_open(link)]
            assert 0 < len(left) < len(links), f"{value}: {len(left)} of {len(links)} connections are left"
            for _ in range(2 * HOSTS):
                reply = proxied.door.redis("proxy", "GET", "session")
                assert reply == Reply("$", value.encode()), f"{value}: {reply}"
            proxied.dev(remedy, fault[1])


@contextlib.contextmanager
def without_quorum(proxied: Proxied):
    """Kills two of the three storage nodes."""
    for host in "23":
        proxied.dev("stop", host, "--service", "storage-node", "--kill")
    try:
        yield
    finally:
        proxied.dev("start", "2")
        proxied.start("3")


def test_outcome_covers_all_attempts(proxied: Proxied) -> None:
    """The first attempt reaches one replica. The proxy's retries are rejected before they write anything."""
    # Nothing is stored if the failure is detected before the first write. The scenario is then repeated.
    for run in range(5):
        paths = [f"/v1/kv/{proxied.bucket}/partial-{run}-{number}" for number in range(6)]
        with without_quorum(proxied):
            outcomes = {path: json.loads(proxied.ask("PUT", path, b"v").body)["outcome"] for path in paths}
        if stored := [path for path in paths if proxied.ask("GET", f"{path}?r=all").status == 200]:
            break
    assert {outcomes[path] for path in stored} == {"unknown"}, (stored, outcomes)


def test_region_failover(proxied: Proxied) -> None:
    """A client with fallback endpoints receives the response that makes it fail over."""
    def put() -> Response:
        return proxied.ask("PUT", f"/v1/kv/{proxied.bucket}/elsewhere", b"v", X_Atoll_Require_Serving="region")

    until("the region serves", 30, lambda: put().status == 204)
    with without_quorum(proxied):
        until("the region reports the outage", 30, lambda: "x-atoll-not-serving" in (response := put()).headers and b'"not_applied"' in response.body)
