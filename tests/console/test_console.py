"""The web console in Chromium and Firefox, on real clusters. The browser steps are Playwright scripts."""

import shutil
import subprocess

import pytest

from tests.support.tools import ROOT, TARGET, node_modules

pytestmark = [pytest.mark.console, pytest.mark.needs("chromium", "fonts-dejavu-core")]

FIREFOX = pytest.param("firefox-esr", marks=pytest.mark.needs("firefox-esr"))


@pytest.fixture
def browse(binary):
    playwright = node_modules("console", "console/package.json") / "playwright-core/index.mjs"

    def browse(script, *more, browser="chromium"):
        screenshots = TARGET / "console-screenshots" / browser
        screenshots.mkdir(parents=True, exist_ok=True)
        with subprocess.Popen(["node", ROOT / "tests/console" / script, playwright, shutil.which(browser), binary, screenshots, *more]) as node:
            try:
                assert node.wait() == 0, f"see {screenshots}/failed.png"
            finally:
                node.terminate()

    return browse


@pytest.mark.ci
def test_smoke(browse):
    """The console loads without errors, and shows the ring and siblings."""
    browse("console.mjs", "smoke")


@pytest.mark.parametrize("browser", ["chromium", FIREFOX])
def test_edits(browse, browser):
    """Another client renews, changes or deletes a key while its page is open."""
    browse("edits.mjs", browser=browser)


@pytest.mark.parametrize("browser", ["chromium", FIREFOX])
def test_kinds_of_api_keys(browse, browser):
    """Each kind of API key gets the pages that it may see, and a key is revoked while its page is open."""
    browse("access.mjs", browser=browser)


@pytest.mark.parametrize("browser", ["chromium", FIREFOX])
@pytest.mark.parametrize("hosts", [3, 4])
def test_outages(browse, browser, hosts):
    """For each number of stopped hosts, the banner agrees with real reads and writes."""
    browse("outages.mjs", str(hosts), browser=browser)


@pytest.mark.parametrize("browser", ["chromium", FIREFOX])
def test_join(browse, browser):
    """The transfers to a new host are shown until they end."""
    browse("join.mjs", browser=browser)


def test_all_pages(browse):
    """Browsing, editing, a down host, a join, keyboard navigation, a phone, and mocked responses for 300 nodes."""
    browse("console.mjs")


def test_regions(browse):
    """Link failure and recovery, region-local buckets, and forgetting a region."""
    browse("regions.mjs")


def test_api_keys(browse):
    """TLS with a missing, wrong and full API key, the busiest keys, and bucket properties. The browser skips certificate verification."""
    browse("secure.mjs")


@pytest.mark.isolated
def test_faults(browse):
    """The console names a stalling storage node and a full disk, and clears the warnings afterwards."""
    browse("faults.mjs")
