"""Clients that are generated from /openapi.json store, read, merge and delete a cart: `stories/`. So do the programs
of docs/api.md."""

import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from tests.deploy.devcluster import in_clear
from tests.support.http import fetch, get_json
from tests.support.tools import ROOT, cached

pytestmark = [pytest.mark.openapi, pytest.mark.needs("npm")]

STORIES = ROOT / "tests/deploy/stories"
PYTHON = ["openapi-python-client==0.29.1", "openapi-spec-validator==0.9.0", "requests"]
NODE = ["@hey-api/openapi-ts@0.95.0", "typescript@5.9.3", "esbuild@0.28.2"]
GO = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.5.1"


def run(*command: object, cwd: pathlib.Path, **env: str) -> str:
    """What it has printed; RuntimeError with that, if it fails."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, cwd=cwd, env={**os.environ, **env}, check=False)
    if done.returncode:
        raise RuntimeError(f"{command[0]}: {(done.stdout + done.stderr)[-2000:]}")
    return done.stdout


@pytest.fixture
def tools():
    return cached("openapi", f"python3 -m venv .; bin/pip install -q {' '.join(PYTHON)}") / "bin"


@pytest.fixture(scope="module")
def url(binary):
    with in_clear(binary, 1) as (port, _):
        yield f"http://127.0.0.1:{port}"


@pytest.fixture
def folder(tmp_path, url):
    (tmp_path / "openapi.json").write_text(json.dumps(get_json(f"{url}/openapi.json", 60)))
    return tmp_path


def test_python(tools, folder, url):
    """openapi-python-client, after a validator."""
    run(tools / "openapi-spec-validator", "openapi.json", cwd=folder)
    run(tools / "openapi-python-client", "generate", "--path", "openapi.json", "--output-path", "python", cwd=folder)
    run(tools / "python", STORIES / "story.py", url, cwd=folder, PYTHONPATH="python")


def test_typescript(folder, url):
    """@hey-api/openapi-ts."""
    (folder / "package.json").write_text("{}")
    run("npm", "install", "--silent", "--no-audit", "--no-fund", *NODE, cwd=folder)
    shutil.copy(STORIES / "story.ts", folder)
    run("node_modules/.bin/openapi-ts", "-i", "openapi.json", "-o", "generated", cwd=folder)
    run("node_modules/.bin/esbuild", "story.ts", "--bundle", "--platform=node", "--format=esm", "--outfile=story.mjs", cwd=folder)
    run("node", "story.mjs", url, cwd=folder)


def test_go(folder, url):
    """oapi-codegen."""
    run("go", "install", GO, cwd=folder, GOBIN=str(folder / "bin"))
    module = folder / "go"
    (module / "generated").mkdir(parents=True)
    shutil.copy(STORIES / "story.go", module)
    (module / "go.mod").write_text("module atoll.example\n\ngo 1.27\n")
    target = module / "generated/client.go"
    run(folder / "bin/oapi-codegen", "-generate", "types,client", "-package", "atoll", "-o", target, "openapi.json", cwd=folder)
    run("go", "mod", "tidy", cwd=module)
    run("go", "run", ".", url, cwd=module)


def programs(url: str, language: str) -> list[str]:
    """The programs of docs/api.md as they stand, but for the port."""
    text = (ROOT / "docs/api.md").read_text().replace("http://localhost:7700", url)
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def test_page(tools, folder, url):
    """Changing a cart."""
    (folder / "page.py").write_text(programs(url, "python")[0])
    command = [tools / "python", "page.py"]
    # Two writers at a time lose nothing of each other; the next one merges what they have left.
    writers = [subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) for _ in range(2)]
    assert [writer.wait() for writer in writers] == [0, 0], command
    said = run(*command, cwd=folder)
    assert "book" in said and "pen" in said and "2" in said, said


def test_watch(tools, folder, url):
    """Waiting for a change. The program runs until it is stopped."""
    (folder / "watch.py").write_text(programs(url, "python")[1])
    command = [tools / "python", "watch.py"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as watcher:
        try:
            for method, state in (("PUT", "on"), ("DELETE", "")):
                fetch(method, f"{url}/v1/kv/config/flag", state)
                said = watcher.stdout.readline().strip()
                assert said == {"PUT": "200 on", "DELETE": "404 deleted"}[method], said
        finally:
            watcher.kill()


@pytest.mark.parametrize("status", [429, 503, 504])
def test_watch_backs_off(tools, status):
    """After these responses the program polls again with the same context. A 403 ends it."""
    statuses, paths = [200, status, 403], []

    class Router(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(statuses[len(paths)])
            if not paths:
                self.send_header("X-Atoll-Context", "seen")
            self.end_headers()
            paths.append(self.path)

    with http.server.HTTPServer(("127.0.0.1", 0), Router) as server:
        server.timeout = 30
        with subprocess.Popen([tools / "python", "-c", programs(f"http://127.0.0.1:{server.server_port}", "python")[1]]) as watcher:
            try:
                for _ in statuses:
                    server.handle_request()
                assert watcher.wait(30) == 1
            finally:
                watcher.kill()
    assert ["context=seen" in path for path in paths] == [False, True, True]
