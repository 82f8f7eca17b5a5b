"""The Java shop, built with the commands of docs/generated-clients.md, behind proxies that fail."""

import contextlib
import hashlib
import json
import re
import shutil
import ssl
import subprocess
import threading
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest
from cluster import PATIENCE, Cluster, until
from document import Document

HERE = Path(__file__).parent
PAGE = (HERE / "../../docs/generated-clients.md").read_text()
OUTPUT = """\
added: 2 books, 0 pens
added: 2 books, 3 pens
added in another tab: 2 books, 4 pens
removed: 2 books, 1 pens
ordered from an old page: []
ordered: [1 pen, 2 book]
clicked again: [1 pen, 2 book]
listed: true
logged in: [ff0022]
renewed: [ff0022]
logged out: []
renewed: []
"""
ORDERED = {"lines": {}, "orders": ["ID 1 pen", "ID 2 book"]}
CALLS = 17

# What a proxy sends in place of a response. It gets the number of the request, counted over all proxies.
Fault = Callable[[int, bytes], bytes]
LOST = b""


def reply(status: int, body: str = "", media_type: str = "text/html") -> bytes:
    return f"HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Type: {media_type}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def problem(status: int, code: str, outcome: str) -> bytes:
    return reply(status, json.dumps({"code": code, "detail": "", "outcome": outcome, "retryable": True}), "application/problem+json")


LATE = problem(504, "deadline_exceeded", "unknown")


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)


def shell(script: str, folder: Path) -> None:
    subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=folder, check=True)


@dataclass
class Run:
    process: subprocess.CompletedProcess[str]
    # The responses of the routers, with their requests.
    traffic: list[httpx.Response]


@contextlib.contextmanager
def proxy(router: str, tls: ssl.SSLContext, fault: Fault, traffic: list[httpx.Response]) -> Iterator[str]:
    """Passes every request on, so a failed write has always been applied."""

    class Handler(BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            response = client.send(httpx.Request(self.command, router + self.path, headers=self.headers.items(), content=body))
            traffic.append(response)
            head = "".join(f"{name}: {value}\r\n" for name, value in response.headers.items())
            real = f"HTTP/1.1 {response.status_code} X\r\nConnection: close\r\n{head}\r\n".encode() + response.content
            self.wfile.write(fault(len(traffic) - 1, real))

        do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = forward

    with httpx.Client(verify=tls, trust_env=False, timeout=2 * PATIENCE) as client, ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


Shop = Callable[[str, Fault], Run]
# It takes the key, the endpoints, and an environment variable to leave out.
Program = Callable[[str, list[str], str | None], subprocess.CompletedProcess[str]]


@pytest.fixture(scope="module")
def program(cluster: Cluster, http: httpx.Client, tmp_path_factory: pytest.TempPathFactory) -> Program:
    cluster.atoll("bucket", "set", "sessions", "--delete-wins", "--endpoint", cluster.endpoints[0], "--timeout-ms", PATIENCE * 1000)
    until(lambda: all('"lww"' in http.get(f"{endpoint}/v1/buckets/sessions").text for endpoint in cluster.endpoints))
    folder = tmp_path_factory.mktemp("shop") / "java"
    shutil.copytree(HERE / "java", folder, ignore=shutil.ignore_patterns("target"))
    (build,) = blocks("sh")
    shell("command -v mvn && command -v javac || { apt-get update -qq && apt-get install -qqy maven default-jdk-headless; }", folder)
    credentials = "--cacert '{ATOLL_CA_FILE}' --oauth2-bearer {ATOLL_API_KEY}".format_map(cluster.environment)
    shell(build.replace("localhost:7700", f"{credentials} {cluster.endpoints[0]}"), folder)
    shell("mvn -B -q dependency:build-classpath -Dmdep.outputFile=classpath", folder)
    classpath = f"target/classes:{(folder / 'classpath').read_text()}"
    shell(f"javac -Xlint:all -Werror -d linted -cp {classpath} src/main/java/shop/*.java", folder)

    def run(key: str, endpoints: list[str], without: str | None) -> subprocess.CompletedProcess[str]:
        command = ["java", "-XX:TieredStopAtLevel=1", "-cp", classpath, "shop.Main", *endpoints]
        environment = {name: value for name, value in cluster.environment.items() if name != without}
        return subprocess.run(command, cwd=folder, env=environment, input=key, capture_output=True, encoding="utf-8", check=False)

    return run


@pytest.fixture(scope="module")
def shop(program: Program, cluster: Cluster, tls: ssl.SSLContext) -> Shop:
    def run(key: str, fault: Fault) -> Run:
        traffic: list[httpx.Response] = []
        with contextlib.ExitStack() as stack:
            endpoints = [stack.enter_context(proxy(router, tls, fault, traffic)) for router in cluster.endpoints]
            return Run(program(key, endpoints, "ATOLL_CA_FILE"), traffic)

    return run


def cart(http: httpx.Client, key: str) -> object:
    return json.loads(re.sub(r'"[0-9a-f]+ ', '"ID ', http.get(f"/v1/kv/carts/{quote(key, safe='')}").text))


def test_the_page_shows_the_code_that_runs() -> None:
    source = "".join(path.read_text() for path in HERE.glob("java/src/main/java/shop/*.java")).split()
    assert blocks("java")
    for block in blocks("java"):
        assert " ".join(block.split()) in " ".join(source)


def test_the_shop_uses_a_merged_cart_over_tls(program: Program, cluster: Cluster, http: httpx.Client) -> None:
    key = str(uuid.uuid4())
    http.post(f"/v1/kv/carts/{key}", json={"update": {"merged": {"add": ["guest-7f3a"]}}}).raise_for_status()
    process = program(key, cluster.endpoints, None)
    assert process.stdout == OUTPUT, process.stderr
    assert cart(http, key) == {**ORDERED, "merged": ["guest-7f3a"]}


@pytest.mark.parametrize(("without", "error"), [("ATOLL_CA_FILE", "SSLHandshakeException"), ("ATOLL_API_KEY", "unauthorized")])
def test_the_shop_needs_the_ca_and_the_key(program: Program, cluster: Cluster, without: str, error: str) -> None:
    assert error in program("refused", cluster.endpoints, without).stderr


@pytest.mark.parametrize("name", ["bob", "/eu/../a b//Zoë 東京 🛒+%2F?#&;"])
def test_a_cart_and_a_session(shop: Shop, http: httpx.Client, document: Document, name: str) -> None:
    key = f"{name}{uuid.uuid4()}"
    run = shop(key, lambda _, real: real)
    assert run.process.stdout == OUTPUT, run.process.stderr
    assert cart(http, key) == ORDERED
    (checkout,) = (response.request for response in run.traffic if "if-match" in response.request.headers)
    etag = checkout.headers["if-match"].strip('"')
    order_id = hashlib.sha256(f"{key} {etag}".encode()).hexdigest()[:32]
    assert f'"{order_id} 1 pen"' in checkout.content.decode()
    assert len({response.request.url.port for response in run.traffic}) == 1
    for response in run.traffic:
        document.check(response)
    logged_in, renewed = (response.headers["x-atoll-expires-at"] for response in run.traffic if "x-atoll-expires-at" in response.headers)
    assert logged_in < renewed


@pytest.mark.parametrize(
    "failure",
    [lambda _: LOST, lambda real: real[:-2], lambda _: reply(502), lambda _: problem(503, "overloaded", "not_applied"), lambda _: LATE],
    ids=["lost", "cut off", "502", "overloaded", "deadline exceeded"],
)
def test_a_retried_write_counts_once(shop: Shop, http: httpx.Client, failure: Callable[[bytes], bytes]) -> None:
    key = str(uuid.uuid4())
    run = shop(key, lambda number, real: real if number % 2 else failure(real))
    assert run.process.stdout == OUTPUT, run.process.stderr
    assert cart(http, key) == ORDERED
    requests = [response.request for response in run.traffic]
    assert len(requests) == 2 * CALLS
    # The next call starts at the router that has responded.
    assert [request.url.port for request in requests[2::2]] == [request.url.port for request in requests[1:-1:2]]
    for first, retry in zip(requests[::2], requests[1::2], strict=True):
        assert (first.url.port == retry.url.port) == (failure(b"") == LATE)
        if first.method != "GET":
            assert first.headers["idempotency-key"] == retry.headers["idempotency-key"]
            assert (first.headers["x-atoll-repeated"], retry.headers["x-atoll-repeated"]) == ("false", "true")


@pytest.mark.parametrize(
    ("failures", "error"),
    [
        ([LOST] * 3, "unreachable, unknown=true"),
        ([LOST, LATE, LATE], "deadline_exceeded, unknown=true"),
        ([LOST, reply(403)], "http_403, unknown=true"),
        ([problem(503, "quorum_unavailable", "unknown")], "quorum_unavailable, unknown=true"),
        ([problem(503, "a_later_code", "not_applied")] * 3, "a_later_code, unknown=false"),
        ([reply(404)], "http_404, unknown=false"),
        ([reply(200, "Please log in")], "bad_answer, unknown=true"),
    ],
    ids=lambda value: value if isinstance(value, str) else str(len(value)),
)
def test_a_failed_write_reports_its_outcome(shop: Shop, http: httpx.Client, failures: list[bytes], error: str) -> None:
    key = str(uuid.uuid4())
    run = shop(key, lambda number, real: failures[number] if number < len(failures) else real)
    assert run.process.returncode == 1 and error in run.process.stderr, run.process.stderr
    assert len(run.traffic) == len(failures)
    assert cart(http, key) == {"lines": {"book": 2}}
