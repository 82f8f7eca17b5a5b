"""The packed JavaScript client in default applications of Next.js and Express, in bundles, and in a browser."""

import json
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any

import pytest

from tests.applications.collector import Traced
from tests.examples.javascript import CLIENT, PAGE, definitions, shop_blocks
from tests.support.harness import Dev, eventually, free_base
from tests.support.tools import ROOT

pytestmark = [pytest.mark.applications, pytest.mark.needs("npm")]

README = (ROOT / PAGE).read_text()
SHOP_NAMES = "{ addItem, carts, checkOut, client, currentUser, linesOf, logIn, logOut }"
QUIET = ["--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline"]
NEXT = ["node", "node_modules/next/dist/bin/next"]
PATIENCE_S = 900


def run(*words: object, cwd: Path, **variables: str) -> str:
    command = [str(word) for word in words]
    done = subprocess.run(command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def readme_file(text: str) -> str:
    """The README's block that is a file of its own, and contains `text`."""
    blocks: list[str] = re.findall(r"^```javascript\n(.*?)^```", README, re.DOTALL | re.MULTILINE)
    (block,) = [block for block in blocks if text in block]
    return block


def shop_source() -> str:
    return "".join(definitions(block) for block in shop_blocks(README))


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    source = tmp_path_factory.mktemp("package") / "source"
    subprocess.run([CLIENT / "install-tools"], check=True)
    shutil.copytree(CLIENT, source, ignore=shutil.ignore_patterns("node_modules", "dist", "*.tgz"))
    (source / "node_modules").symlink_to(CLIENT / "node_modules")
    run("npm", "pack", cwd=source)
    (archive,) = source.glob("*.tgz")
    return archive


def install(name: str, package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp(name) / "application"
    shutil.copytree(Path(__file__).parent / "javascript" / name, folder)
    run("npm", "install", *QUIET, package, cwd=folder)
    return folder


class Visitor:
    """Makes requests to one server, and keeps its cookies."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(CookieJar()))

    def send(self, method: str, path: str, body: bytes | None = None) -> str:
        request = urllib.request.Request(self.url + path, body, {"Content-Type": "application/json"}, method=method)
        with self.opener.open(request, timeout=120) as response:
            return str(response.read().decode())

    def paragraph(self, path: str) -> str:
        return str(re.findall(r"<p>(.*?)</p>", self.send("GET", path))[0])

    def post(self, action: str, **form: object) -> Any:
        return json.loads(self.send("POST", f"/api/{action}", json.dumps(form).encode()))


def set_note(traced: Traced, key: str, text: str) -> None:
    Visitor(traced.url).send("POST", f"/v1/kv/notes/{key}?w=all", json.dumps({"set": text}).encode())


@pytest.fixture(scope="module")
def next_folder(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = install("next", package, tmp_path_factory)
    (folder / "shop.js").write_text(f"{shop_source()}export {SHOP_NAMES};\n")
    return folder


@contextmanager
def next_server(folder: Path, traced: Traced) -> Iterator[str]:
    """The application, built while the notes were `rain`."""
    for key in ("next", "control", "today", "title"):
        set_note(traced, key, "rain")
    variables = {"NEXT_TELEMETRY_DISABLED": "1", "ATOLL_ENDPOINT": traced.url}
    run(*NEXT, "build", cwd=folder, **variables)
    port = free_base(1)
    url = f"http://127.0.0.1:{port}"
    with subprocess.Popen([*NEXT, "start", "-H", "127.0.0.1", "-p", str(port)], cwd=folder, env=os.environ | variables) as server:
        try:
            eventually("Next.js serves", lambda: Visitor(url).paragraph("/control"))
            yield url
        finally:
            server.terminate()


@pytest.fixture(scope="module")
def next_url(next_folder: Path, traced: Traced) -> Iterator[str]:
    with next_server(next_folder, traced) as url:
        yield url


def cached_urls(folder: Path) -> list[str]:
    return [json.loads(entry.read_text())["data"]["url"] for entry in folder.glob(".next/cache/fetch-cache/*")]


def test_next_caches_pages_but_no_response(next_url: str, next_folder: Path, traced: Traced) -> None:
    visitor = Visitor(next_url)
    for text in ("sun", "fog"):
        set_note(traced, "next", text)
        assert text in visitor.paragraph("/dynamic")
        assert text in visitor.paragraph("/forced")
    eventually("the page is revalidated", lambda: "fog" in visitor.paragraph("/revalidated"))
    assert "rain" in visitor.paragraph("/static")
    assert "rain" in visitor.paragraph("/wrapped")
    assert cached_urls(next_folder) == [f"{traced.url}/v1/kv/notes/control"]


def check_session_and_checkout(url: str, traced: Traced, user: str) -> None:
    visitor = Visitor(url)
    assert visitor.paragraph("/account") == "logged out"
    visitor.post("login", user=user)
    for click in ("first", "first", "second"):
        visitor.post("add", quantity=2, click=click)
    assert visitor.paragraph("/account") == f"{user} has 4 books"
    assert Visitor(url).paragraph("/account") == "logged out"
    order = visitor.post("checkout")["order"]
    assert json.loads(Visitor(traced.url).send("GET", f"/v1/kv/carts/{user}"))["orders"] == [f"{order} 4 book"]
    assert visitor.paragraph("/account") == f"{user} has 0 books"
    visitor.post("logout")
    assert visitor.paragraph("/account") == "logged out"
    with pytest.raises(urllib.error.HTTPError, match="401"):
        visitor.post("checkout")


def test_next_passes_a_session_and_a_checkout(next_url: str, traced: Traced) -> None:
    check_session_and_checkout(next_url, traced, "nadia")


@pytest.fixture
def default_next_folder(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = install("next-default", package, tmp_path_factory)
    app = folder / "app"
    shared = Path(__file__).parent / "javascript" / "next" / "app"
    for name in ("api", "control"):
        shutil.copytree(shared / name, app / name)
    for name in ("layout.js", "note.js"):
        shutil.copy(shared / name, app)
    shutil.copy(shared / "account" / "page.js", app / "account" / "account.js")
    (app / "page.js").write_text(readme_file("cacheLife"))
    (folder / "shop.js").write_text(f"{shop_source()}export {SHOP_NAMES};\n")
    return folder


def test_next_works_with_cache_components(default_next_folder: Path, traced: Traced) -> None:
    with next_server(default_next_folder, traced) as url:
        visitor = Visitor(url)
        for text in ("sun", "fog"):
            for key in ("next", "today", "title"):
                set_note(traced, key, text)
            assert text in visitor.paragraph("/")
        assert "rain" in re.findall(r"<h1>(.*?)</h1>", visitor.send("GET", "/"))[0]
        eventually("the page is revalidated", lambda: "fog" in visitor.paragraph("/revalidated"))
        assert "rain" in visitor.paragraph("/static")
        check_session_and_checkout(url, traced, "omar")
    assert cached_urls(default_next_folder) == [f"{traced.url}/v1/kv/notes/control"]


@pytest.fixture(scope="module")
def express(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = install("express", package, tmp_path_factory)
    source = re.sub(r"^import (.*) from (.*);", r"const \1 = require(\2);", shop_source(), flags=re.MULTILINE)
    (folder / "shop.js").write_text(f"{source}module.exports = {SHOP_NAMES};\n")
    return folder


@pytest.mark.parametrize("options", [[], ['--fakeTimers={"enableGlobally":true}', "--testNamePattern=fake timers"]], ids=["default", "fake from the start"])
def test_express_passes_its_jest_tests(express: Path, binary: Path, tmp_path: Path, options: list[str]) -> None:
    """They have a session and a checkout, on the cluster of the README's fixture."""
    (express / "shop.test.js").write_text(readme_file("beforeAll") + (express / "cases.js").read_text())
    path = f"{binary.parent}{os.pathsep}{os.environ['PATH']}"
    report = run("node", "node_modules/jest/bin/jest.js", "--json", *options, cwd=express, PATH=path, TMPDIR=str(tmp_path))
    assert json.loads(report)["numPassedTests"] == (4 if options else 5)
    assert not list(tmp_path.glob("atoll-*"))


def test_a_trace_reaches_a_replica(express: Path, traced: Traced) -> None:
    service = "javascript-shop"
    set_up = readme_file("NodeSDK").replace("'shop'", f"'{service}'")
    (express / "traced.mjs").write_text(set_up + (express / "visit.mjs").read_text())
    run("node", "traced.mjs", cwd=express, ATOLL_ENDPOINT=traced.url, OTEL_EXPORTER_OTLP_ENDPOINT=traced.collector_url)
    calls = traced.check(service, hidden=["secret"])
    assert [(call.name, call.is_error) for call in calls] == [("get carts", False), ("put notes", False)]
    requests = [span.attributes["url.path"] for span in traced.collector.spans if span.service == service and "url.path" in span.attributes]
    assert requests == ["/v1/ping"]


@pytest.fixture(scope="module")
def bundles(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install("bundles", package, tmp_path_factory)


def test_a_bundle_for_node_trusts_its_ca(bundles: Path, binary: Path, tmp_path: Path) -> None:
    """The bundles run in a folder without node_modules."""
    port = free_base(1)
    with Dev(binary, tmp_path / "data", "--hosts", 1, "--base-port", port, "--secure"):
        for kind, name in {"esm": "bundle.mjs", "cjs": "bundle.cjs"}.items():
            run("node_modules/.bin/esbuild", "secure.js", "--bundle", "--platform=node", f"--format={kind}", f"--outfile={tmp_path / name}", cwd=bundles)
            assert run("node", name, f"https://127.0.0.1:{port}", "data", cwd=tmp_path) == "7\n"


@pytest.mark.needs("chromium")
def test_a_browser_needs_no_bundler_and_works_with_one(bundles: Path, binary: Path, tmp_path: Path) -> None:
    port = free_base(1)
    page_port = free_base(1)
    with Dev(binary, tmp_path / "data", "--hosts", 1, "--base-port", port, "--allow-origin", f"http://127.0.0.1:{page_port}"):
        results = json.loads(run("node", "browse.js", shutil.which("chromium"), page_port, f"http://127.0.0.1:{port}", cwd=bundles))
    expected = ["rain", "sun", "sun", "invalid_argument"]
    assert results == {"/bundled": expected, "/plain": expected}
