"""The cluster and the collector that the applications share."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.applications.collector import Collector, Traced
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import get_json


@pytest.fixture(scope="session")
def traced(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Traced]:
    """Three hosts with the default sampling, and the session bucket of the clients' READMEs."""
    port = free_base(3)
    url = f"http://127.0.0.1:{port}"
    with Collector() as collector:
        exporting = {"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, "OTEL_BSP_SCHEDULE_DELAY": "200"}
        with Dev(binary, tmp_path_factory.mktemp("traced") / "data", "--base-port", port, variables=exporting):
            environment = os.environ | {"ATOLL_ENDPOINT": url, "ATOLL_TIMEOUT_MS": "60000"}
            subprocess.run([binary, "bucket", "set", "sessions", "--delete-wins"], env=environment, check=True)
            eventually("the router knows the bucket", lambda: "delete_wins" in str(get_json(f"{url}/v1/ring")))
            yield Traced(url, collector)
