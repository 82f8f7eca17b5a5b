"""One real cluster for all tests, and its description."""

from collections.abc import Iterator

import httpx
import pytest
from cluster import PATIENCE, Cluster
from document import Document


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        cluster.make_lww("sessions")
        yield cluster


@pytest.fixture(scope="session")
def http(cluster: Cluster) -> Iterator[httpx.Client]:
    headers = {"X-Atoll-Timeout-Ms": str(PATIENCE * 1000)}
    with httpx.Client(base_url=cluster.endpoints[0], headers=headers, trust_env=False, timeout=2 * PATIENCE) as client:
        yield client


@pytest.fixture(scope="session")
def document(http: httpx.Client) -> Document:
    return Document(http.get("/openapi.json").json())
