"""One secured cluster for all tests, and its description."""

import ssl
from collections.abc import Iterator

import httpx
import pytest
from cluster import PATIENCE, Cluster
from document import Document


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), secure=True) as cluster:
        cluster.environment |= {"ATOLL_CA_FILE": str(cluster.data / "ca.crt"), "ATOLL_API_KEY": (cluster.data / "admin-key").read_text().strip()}
        yield cluster


@pytest.fixture(scope="session")
def tls(cluster: Cluster) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=cluster.environment["ATOLL_CA_FILE"])


@pytest.fixture(scope="session")
def http(cluster: Cluster, tls: ssl.SSLContext) -> Iterator[httpx.Client]:
    headers = {"X-Atoll-Timeout-Ms": str(PATIENCE * 1000), "Authorization": f"Bearer {cluster.environment['ATOLL_API_KEY']}"}
    with httpx.Client(base_url=cluster.endpoints[0], headers=headers, verify=tls, trust_env=False, timeout=2 * PATIENCE) as client:
        yield client


@pytest.fixture(scope="session")
def document(http: httpx.Client) -> Document:
    return Document(http.get("/openapi.json").json())
