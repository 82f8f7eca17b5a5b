"""Builds the Java modules once, in a copy of their sources."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.java.cluster import Cluster, start
from tests.java.projects import block, build_shop, install, resolve


@pytest.fixture(scope="session")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sources from which the README's command has installed the jars."""
    return install(tmp_path_factory.mktemp("clone"))


@pytest.fixture(scope="session")
def classpath(installed: Path, tmp_path_factory: pytest.TempPathFactory) -> str:
    return resolve(tmp_path_factory.mktemp("program"), block("xml", "atoll-client"))


@pytest.fixture(scope="session", params=["3.5.16", "4.2.0"])
def boot_version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="session")
def shop_jar(installed: Path, boot_version: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_shop(tmp_path_factory.mktemp("shop"), boot_version)


@pytest.fixture
def cluster(binary: Path, tmp_path: Path) -> Iterator[Cluster]:
    with start(binary, tmp_path, hosts=3) as started:
        yield started
