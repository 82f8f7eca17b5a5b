"""Options, markers and fixtures of the whole suite. See README.md."""

import functools
import inspect
import json
import os
import random
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import http
from tests.support.isolation import run_isolated
from tests.support.tools import ROOT, build, build_fuzzers, build_release, require

LAST_RELEASE = "01ee133d"
# The last one with cluster version 1.
EARLY_RELEASE = "0ca4924"


def parameter(text: str) -> tuple[str, object]:
    name, value = text.split("=", 1)
    try:
        return name, json.loads(value)
    except ValueError:
        return name, value


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("atoll").addoption
    add("--bin", type=os.path.abspath, metavar="DIR", help="use the binaries in DIR instead of building them")
    add("--release", action="store_true", help="build with the release profile")
    add("--old", type=os.path.abspath, metavar="FILE", help="use this binary of the last release instead of building it")
    add("--seed", type=int, help="replay a randomized test")
    add("--set", type=parameter, action="append", default=[], metavar="NAME=VALUE", help="override a parameter of the test functions")
    add("--prepare", action="store_true", help="only install Debian packages, and build the earlier releases and fuzzers that the tests need")
    add("--kubernetes", action="store_true", help="allow tests to use the cluster that kubectl points to, and to drain its nodes")


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("isolated"):
        item.add_marker(pytest.mark.root)
        item.add_marker(pytest.mark.needs("ip", "nft"))


def pytest_collection_finish(session: pytest.Session) -> None:
    known = {name for item in session.items if isinstance(item, pytest.Function) for name in inspect.signature(item.obj).parameters}
    if unknown := dict(session.config.option.set).keys() - known:
        raise pytest.UsageError(f"--set: no selected test has the parameter {', '.join(unknown)}")


def install_programs(items: list[pytest.Item]) -> None:
    require(*(name for item in items for marker in item.iter_markers("needs") for name in marker.args))


def pytest_runtestloop(session: pytest.Session) -> None:
    if not session.config.option.prepare or session.testsfailed:
        return
    install_programs(session.items)
    fixtures = {name for item in session.items if isinstance(item, pytest.Function) for name in item.fixturenames}
    for fixture, commit in (("old_binary", LAST_RELEASE), ("early_binary", EARLY_RELEASE)):
        if fixture in fixtures:
            build_release(commit)
    if "fuzzer" in fixtures:
        build_fuzzers()
    pytest.exit(f"prepared {len(session.items)} tests", returncode=0)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("kubernetes") and not item.config.option.kubernetes:
        pytest.skip("needs --kubernetes")
    if item.get_closest_marker("root") and os.geteuid():
        pytest.fail("needs root; deselect such tests with -m 'not root'", pytrace=False)


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool:
    """Applies --set and the `isolated` marker. Fixtures have already run outside the namespaces, where they can download tools."""
    given = pyfuncitem.funcargs | dict(pyfuncitem.config.option.set)
    test = functools.partial(pyfuncitem.obj, **{name: given[name] for name in inspect.signature(pyfuncitem.obj).parameters if name in given})
    if not pyfuncitem.get_closest_marker("isolated"):
        test()
    elif failure := run_isolated(test):
        pytest.fail(failure, pytrace=False)
    return True


@pytest.fixture(scope="session", autouse=True)
def programs(request: pytest.FixtureRequest) -> None:
    """Installs what the selected tests need before any of them starts: the package test boots from this machine's root file system."""
    install_programs(request.session.items)


@pytest.fixture(autouse=True)
def patience(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """The tests of CI must pass on a machine that stalls for seconds. The others may depend on Atoll's default timeout."""
    if request.node.get_closest_marker("ci"):
        monkeypatch.setattr(http, "patience_s", 20)


@pytest.fixture(scope="session")
def binary(pytestconfig: pytest.Config) -> Path:
    """The `atoll` under test."""
    return Path(pytestconfig.option.bin or build("atoll-cli", release=pytestconfig.option.release), "atoll")


@pytest.fixture(scope="session")
def workload_binary(pytestconfig: pytest.Config) -> Path:
    """A load generator that verifies its history."""
    return Path(pytestconfig.option.bin or build("atoll-cli", "tests"), "atoll-workload")


@pytest.fixture(scope="session")
def old_binary(pytestconfig: pytest.Config) -> Path:
    """The `atoll` of the last release, the oldest peer."""
    return Path(pytestconfig.option.old or build_release(LAST_RELEASE))


@pytest.fixture(scope="session")
def early_binary() -> Path:
    """The `atoll` of a release that is no peer any more. Its stopped clusters must still be upgraded."""
    return build_release(EARLY_RELEASE)


@pytest.fixture(scope="session")
def python_client(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the Python client installed, for PYTHONPATH."""
    folder, source = tmp_path_factory.mktemp("client"), ROOT / "clients/python"
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--target", folder, "--constraint", source / "requirements-check.txt", source], check=True)
    return folder


@pytest.fixture
def seed(pytestconfig: pytest.Config) -> int:
    """A random seed, printed for --seed."""
    value: int = random.randrange(2**32) if pytestconfig.option.seed is None else pytestconfig.option.seed
    print(f"--seed={value}", flush=True)
    return value
