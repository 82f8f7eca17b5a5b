"""The Python client in a FastAPI application."""

import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from tests.applications.collector import Traced
from tests.examples import python as recipes
from tests.support.tools import ROOT, cached

pytestmark = pytest.mark.applications

README = (ROOT / recipes.PAGE).read_text()
INSTALL = """
python3 -m venv --without-pip .
python3 -m pip --python bin/python install -q --no-compile -r requirements.txt
"""
TIMEOUT_S = 600


@pytest.fixture(scope="module")
def programs_folder() -> Path:
    return cached("applications-python", INSTALL, "applications/python/requirements.txt") / "bin"


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    shutil.copytree(ROOT / "tests/applications/python", tmp_path, dirs_exist_ok=True)
    recipes.build(README, tmp_path)
    return tmp_path


@pytest.fixture
def environment(traced: Traced, python_client: Path) -> dict[str, str]:
    exporting = {"OTEL_EXPORTER_OTLP_ENDPOINT": traced.collector_url, "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf", "OTEL_BSP_SCHEDULE_DELAY": "200"}
    return os.environ | exporting | {"ATOLL_ENDPOINT": traced.url, "PYTHONPATH": str(python_client)}


def test_fastapi_serves_a_session_and_a_checkout_with_traces(traced: Traced, programs_folder: Path, shop: Path, environment: dict[str, str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        command = [str(programs_folder / "opentelemetry-instrument"), str(programs_folder / "uvicorn"), "main:app", "--fd", str(listener.fileno())]
        server = subprocess.Popen(command, cwd=shop, env=environment | {"OTEL_SERVICE_NAME": "fastapi"}, pass_fds=[listener.fileno()])
    try:
        subprocess.run([programs_folder / "python", "visit.py", url], cwd=shop, check=True, timeout=TIMEOUT_S)
        traced.check("fastapi", hidden=["customer-", "lighthouse"])
    finally:
        server.terminate()
        server.wait(TIMEOUT_S)
    # This handler reads the session with the synchronous client, and the cart with the asynchronous one.
    pages = [span for span in traced.collector.spans if (span.service, span.name) == ("fastapi", "GET /cart")]
    assert any({"touch sessions", "get carts"} <= {span.name for span in traced.collector.below(page)} for page in pages)


def test_fastapi_starts_again_in_a_test_that_freezes_the_time(programs_folder: Path, shop: Path, environment: dict[str, str]) -> None:
    without_telemetry = {name: value for name, value in environment.items() if not name.startswith("OTEL_")}
    subprocess.run([programs_folder / "python", "visit.py"], cwd=shop, env=without_telemetry, check=True, timeout=TIMEOUT_S)


def test_the_trace_of_the_readme_reaches_a_replica(traced: Traced, programs_folder: Path, shop: Path, environment: dict[str, str]) -> None:
    (block,) = (block for block in re.findall(r"```python\n(.*?)```", README, re.DOTALL) if "opentelemetry" in block)
    command = [str(programs_folder / "opentelemetry-instrument"), str(programs_folder / "python"), "-c", f"from definitions import carts\n{block}"]
    subprocess.run(command, cwd=shop, env=environment | {"OTEL_SERVICE_NAME": "python"}, check=True, timeout=TIMEOUT_S)
    assert [span.name for span in traced.check("python", hidden=["erin"])] == ["change carts"]
