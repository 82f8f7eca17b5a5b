"""Takes commands from the manual, and runs them on a cluster as a reader would: a failed command does not stop the next one."""

import json
import os
import re
import subprocess
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from tests.deploy import blocks
from tests.deploy.scenes import FUNCTIONS
from tests.support.http import Response, fetch, request
from tests.support.tools import ROOT

TIMEOUT_MS = 60_000
HEADERS = {"X-Atoll-Timeout-Ms": str(TIMEOUT_MS)}


def block(page: str, words: str) -> str:
    """The only block of the page that contains these words."""
    (text,) = [found.text for found in blocks.blocks(ROOT, page) if words in found.text]
    return text


def commands(page: str, words: str) -> list[str]:
    """The commands of that block, without their output."""
    return [command for command, _ in blocks.steps(block(page, words))]


def inline(page: str, words: str) -> str:
    """The first code in the page's running text that contains these words."""
    spans: list[str] = re.findall(r"`([^`\n]+)`", (ROOT / page).read_text())
    found = [span for span in spans if words in span]
    assert found, f"{page} has no command with {words}"
    return found[0]


class Terminal:
    """A working directory, and the cluster at `url`. Keys that are not UTF-8 have surrogates, like file names."""

    def __init__(self, binary: Path, url: str, folder: Path) -> None:
        self.url = url
        self.folder = folder
        self.environment = os.environ | {"PATH": f"{binary.parent}:{os.environ['PATH']}", "ATOLL_ENDPOINT": url, "ATOLL_TIMEOUT_MS": str(TIMEOUT_MS)}

    def attempt(self, *lines: str) -> subprocess.CompletedProcess[str]:
        script = re.sub(r"localhost:7[789]00", self.url, "\n".join(lines)).replace("/var/backups", str(self.folder))
        command = ["bash", "-c", FUNCTIONS + script]
        return subprocess.run(command, cwd=self.folder, env=self.environment, input="", capture_output=True, text=True, errors="replace", timeout=600, check=False)

    def run(self, *lines: str) -> str:
        """The output of commands that must all succeed."""
        done = self.attempt("set -eo pipefail", *lines)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def request(self, method: str, path: str, body: str | None = None) -> Response:
        """A request for `/v1/kv/PATH`. A write must succeed."""
        send = request if method == "GET" else fetch
        return send(method, f"{self.url}/v1/kv/{path}", body, HEADERS, 120)

    def put(self, bucket: str, values: dict[str, str]) -> None:
        lines = [json.dumps({"op": "put", "bucket": bucket, "key": quote(os.fsencode(key)), "value": value}) for key, value in values.items()]
        for start in range(0, len(lines), 1000):
            response = fetch("POST", f"{self.url}/v1/batch", "\n".join(lines[start : start + 1000]), HEADERS, 120)
            assert {json.loads(line)["status"] for line in response.text.splitlines()} == {204}, response.text

    def contents(self, bucket: str) -> dict[str, object]:
        """The value of each key, or the sorted list of its siblings."""
        found: dict[str, object] = {}
        query = "values"
        while True:
            page = self.request("GET", f"{bucket}?{query}").json()
            for item in page["values"]:
                key = os.fsdecode(unquote_to_bytes(item["key"]))
                found[key] = sorted(sibling["value"] for sibling in item["siblings"]) if item["status"] == 300 else item["value"]
            if not page.get("cursor"):
                return found
            query = f"values&cursor={page['cursor']}"
