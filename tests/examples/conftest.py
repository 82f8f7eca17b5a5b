"""The cluster that the tests of the examples share."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness import Dev, eventually, free_base
from tests.support.http import get_json


@pytest.fixture(scope="session")
def shop_cluster(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of a single host with the session bucket of the clients' READMEs."""
    port = free_base(1)
    url = f"http://127.0.0.1:{port}"
    with Dev(binary, tmp_path_factory.mktemp("shop") / "data", "--hosts", 1, "--base-port", port):
        environment = os.environ | {"ATOLL_ENDPOINT": url, "ATOLL_TIMEOUT_MS": "60000"}
        subprocess.run([binary, "bucket", "set", "sessions", "--delete-wins"], env=environment, check=True)
        eventually("the router knows the bucket", lambda: "delete_wins" in str(get_json(f"{url}/v1/ring")))
        yield url
