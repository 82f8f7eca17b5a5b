"""A change whose commit to the membership file fails has an unknown outcome. The host then shows what a restart would find."""

import contextlib
import errno
import json
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness import Dev, eventually, free_base
from tests.support.http import Response, request

pytestmark = [pytest.mark.ci, pytest.mark.needs("gcc")]


class Host:
    """A cluster of one host with API keys, on a disk that can fail."""

    def __init__(self, binary: Path, folder: Path) -> None:
        library = folder / "failed_commit.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("failed_commit.c")], check=True)
        self.control = folder / "control"
        self.data = folder / "data"
        self.port = free_base(1)
        variables = {"LD_PRELOAD": str(library), "COMMIT_CONTROL": str(self.control)}
        self.dev = Dev(binary, self.data, "--hosts", 1, "--secure", "--base-port", self.port, variables=variables)

    def ask(self, method: str, path: str, body: object = None, plan: str | None = None) -> Response:
        key = (self.data / "admin-key").read_text().strip()
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        if plan:
            headers["If-Match"] = f'"{plan}"'
        tls = ssl.create_default_context(cafile=self.data / "ca.crt")
        return request(method, f"https://127.0.0.1:{self.port}{path}", None if body is None else json.dumps(body), headers, 60, tls)

    def shows(self, path: str, text: str) -> bool:
        response = self.ask("GET", path)
        assert response.status == 200, response.text
        return text in response.text

    def commit_zone(self, zone: str) -> Response:
        staged = self.ask("POST", "/v1/cluster/stage", {"set": {"node": "host-1", "zone": zone}})
        assert staged.status == 200, staged.text
        return self.ask("POST", "/v1/cluster/commit", plan=self.ask("GET", "/v1/cluster/plan").json()["plan"])

    @contextlib.contextmanager
    def failing(self, text: str, good_syncs: int, error: int = errno.EIO) -> Iterator[None]:
        """A commit has two syncs. After the first, it can be in the file."""
        self.control.write_text(f"{text} {good_syncs} {error}")
        yield
        self.control.unlink()

    def restart(self) -> None:
        for action in ("stop", "start"):
            subprocess.run([self.dev.binary, "dev", action, "1", "--data", self.data], check=True)
        eventually("the host serves", lambda: self.ask("GET", "/v1/cluster").status == 200)


@pytest.fixture
def host(binary: Path, tmp_path: Path) -> Iterator[Host]:
    host = Host(binary, tmp_path)
    with host.dev:
        yield host


def assert_unknown(response: Response) -> None:
    problem = response.json()
    assert (problem.get("code"), problem.get("outcome")) == ("store_unavailable", "unknown"), problem


@pytest.mark.parametrize("error", [errno.EIO, errno.ENOSPC])
def test_a_bucket_is_the_same_before_and_after_a_restart(host: Host, error: int) -> None:
    with host.failing("stored", 1, error):
        assert_unknown(host.ask("PATCH", "/v1/buckets/stored", {"ttl_s": 3600}))
        assert host.ask("PATCH", "/v1/buckets/stored", {"ttl_s": 0}).status == 503, "the TTL may still come"
    eventually("the stored change takes effect", lambda: host.ask("GET", "/v1/buckets/stored").json()["props"].get("ttl_s") == 3600)

    with host.failing("dropped", 0, error):
        assert_unknown(host.ask("PATCH", "/v1/buckets/dropped", {"ttl_s": 3600}))
    assert host.ask("PATCH", "/v1/buckets/other", {"ttl_s": 60}).status == 200

    def ttls() -> list[int]:
        return [host.ask("GET", f"/v1/buckets/{name}").json()["props"].get("ttl_s", 0) for name in ("stored", "dropped", "other")]

    assert ttls() == [3600, 0, 60]
    host.restart()
    assert ttls() == [3600, 0, 60]


def test_an_api_key_takes_effect_without_a_restart(host: Host) -> None:
    with host.failing("doubted", 1):
        assert_unknown(host.ask("POST", "/v1/api-keys/doubted", {"scopes": ["read"]}))
    eventually("the key is listed", lambda: host.shows("/v1/api-keys", "doubted"))


def test_the_next_ring_change_follows_the_one_that_was_stored(host: Host) -> None:
    # Of the two commits of this change, only the second writes an event.
    with host.failing('"lamport"', 1):
        assert_unknown(host.commit_zone("first"))
    eventually("the ring has the zone", lambda: host.shows("/v1/ring", '"first"'))
    assert host.commit_zone("second").status == 200
    host.restart()
    assert host.shows("/v1/ring", '"second"')
    assert not list(host.data.rglob("*.damaged*"))
