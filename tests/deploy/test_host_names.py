"""The plain Compose setup has no authentication and listens on all addresses, so only its settings keep web pages out."""

from pathlib import Path

import pytest

from tests.deploy.services import configuration
from tests.deploy.sources import SERVICES
from tests.support.tools import ROOT

pytestmark = pytest.mark.ci


@pytest.mark.parametrize(("service", "file"), SERVICES.values())
def test_every_process_of_compose_checks_host_names(binary: Path, service: str, file: str) -> None:
    settings = configuration(binary, service, (ROOT / "docker/config" / file).read_text())
    assert settings["runtime"].get("check_host") is True
