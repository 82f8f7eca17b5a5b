"""The plain Compose setup has no authentication and listens on all addresses, so only its settings keep web pages out."""

from pathlib import Path

import pytest
import yaml

from tests.deploy.services import SUBCOMMANDS, configuration
from tests.support.tools import ROOT

pytestmark = pytest.mark.ci


def test_every_process_of_compose_checks_host_names(binary: Path) -> None:
    checked = set()
    for name, container in yaml.safe_load((ROOT / "docker/compose.yaml").read_text())["services"].items():
        program, *arguments = container["command"]
        if program in SUBCOMMANDS:
            file = ROOT / "docker/config" / Path(arguments[-1]).name
            settings = configuration(binary, program, file.read_text(), **container.get("environment", {}))
            assert settings["runtime"].get("check_host") is True, name
            checked.add(program)
    assert checked == set(SUBCOMMANDS)
