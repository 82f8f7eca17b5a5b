from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy import chart_tools, lab


@pytest.fixture(scope="session")
def cache() -> Path:
    """The directory with both versions of Helm, and the Node modules."""
    return chart_tools.installed()


@pytest.fixture
def lab_folder() -> Iterator[Path]:
    """A directory for containers or machines. Their control groups have the same name, and are removed with it."""
    with lab.Outside() as outside:
        yield outside.folder
