"""The web console in Chromium, on real clusters. The browser steps are Playwright scripts."""

import shutil
import subprocess

import pytest

from tests.support.tools import ROOT, TARGET, node_modules

pytestmark = [pytest.mark.console, pytest.mark.needs("chromium", "fonts-dejavu-core")]


@pytest.fixture
def browse(binary):
    playwright = node_modules("console", "console/package.json") / "playwright-core/index.mjs"
    screenshots = TARGET / "console-screenshots"
    screenshots.mkdir(parents=True, exist_ok=True)

    def browse(script, *more):
        with subprocess.Popen(["node", ROOT / "tests/console" / script, playwright, shutil.which("chromium"), binary, screenshots, *more]) as node:
            try:
                assert node.wait() == 0, f"see {screenshots}/failed.png"
            finally:
                node.terminate()

    return browse


@pytest.mark.ci
def test_smoke(browse):
    """The console loads without errors, and shows the ring and siblings."""
    browse("console.mjs", "smoke")


def test_all_pages(browse):
    """Browsing, editing, a down host, a join, keyboard navigation, a phone, and mocked responses for 300 nodes."""
    browse("console.mjs")


def test_regions(browse):
    """Link failure and recovery, region-local buckets, and forgetting a region."""
    browse("regions.mjs")


def test_api_keys(browse):
    """TLS with a missing, wrong, full and restricted API key. The browser skips certificate verification."""
    browse("secure.mjs")


@pytest.mark.isolated
def test_faults(browse):
    """The console names a stalling storage node and a full disk, and clears the warnings afterwards."""
    browse("faults.mjs")
