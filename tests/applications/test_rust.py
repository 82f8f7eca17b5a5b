"""Rust programs with dependencies of their own: TLS providers, and another version of OpenTelemetry than the workspace has."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.applications.collector import Span, Traced, check_conventions
from tests.support.harness import Dev, eventually, free_base
from tests.support.tools import ROOT

pytestmark = [pytest.mark.applications, pytest.mark.xdist_group("rust")]

BLOCKS = re.findall(r"^```(?:toml|rust)\n(.*?)^```", (ROOT / "client-lib/README.md").read_text(), re.MULTILINE | re.DOTALL)
DEPENDENCIES = BLOCKS[0].replace("../atoll", str(ROOT))
# The README's other line for the client takes the place of the first.
WITH_AWS_LC = re.sub(r"^atoll-client.*\n", "", DEPENDENCIES, flags=re.MULTILINE).replace("# atoll-client", "atoll-client")
WITHOUT_PROVIDER = WITH_AWS_LC.replace(', features = ["aws-lc-rs"]', "")
PLAIN_REQWEST = 'reqwest = { version = "0.13", default-features = false }\n'
DEFAULT_RUSTLS = 'rustls = "0.23"\n'
RUSTLS_WITHOUT_PROVIDER = 'rustls = { version = "0.23", default-features = false }\n'
OLDER_OPENTELEMETRY = """
opentelemetry = "0.30"
opentelemetry-otlp = "0.30"
opentelemetry_sdk = "0.30"
tracing = "0.1"
tracing-opentelemetry = "0.31"
tracing-subscriber = "0.3"
"""


def run(program: str, dependencies: str, folder: Path, variables: dict[str, str]) -> str:
    """Builds a program of the folder `rust`, and returns what it prints."""
    manifest = f'[package]\nname = "{program}"\nedition = "2024"\n[[bin]]\nname = "{program}"\npath = "{program}.rs"\n'
    (folder / "Cargo.toml").write_text(f"{manifest}[workspace]\n[profile.dev]\ndebug = false\nincremental = false\n{dependencies}")
    shutil.copy(Path(__file__).parent / f"rust/{program}.rs", folder)
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"), "applications")
    subprocess.run(["cargo", "build", "--quiet", "--target-dir", target], cwd=folder, check=True)
    return subprocess.check_output([target / "debug" / program], env=os.environ | variables, text=True, timeout=300)


@pytest.fixture(scope="module")
def secure(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The variables for a host with TLS."""
    data = tmp_path_factory.mktemp("secure") / "data"
    port = free_base(1)
    with Dev(binary, data, "--hosts", 1, "--base-port", port, "--secure"):
        yield {"ATOLL_ENDPOINT": f"https://127.0.0.1:{port}", "ATOLL_CA_FILE": str(data / "ca.crt"), "ATOLL_API_KEY": (data / "admin-key").read_text()}


@pytest.mark.parametrize("dependencies", [DEPENDENCIES + RUSTLS_WITHOUT_PROVIDER, WITH_AWS_LC + DEFAULT_RUSTLS], ids=["ring", "aws-lc-rs"])
def test_the_application_chooses_the_tls_provider(secure: dict[str, str], tmp_path: Path, dependencies: str) -> None:
    assert run("tls", dependencies + PLAIN_REQWEST, tmp_path, secure) == "stored\n"


def test_without_a_feature_the_client_needs_an_installed_provider(secure: dict[str, str], tmp_path: Path) -> None:
    before, after = run("tls", WITHOUT_PROVIDER + DEFAULT_RUSTLS + PLAIN_REQWEST, tmp_path, secure).splitlines()
    assert "requires the feature `ring` or `aws-lc-rs`" in before
    assert after == "stored"


def test_a_trace_runs_from_rust_to_a_replica(traced: Traced, tmp_path: Path) -> None:
    (setup,) = [block for block in BLOCKS if "fn traced_client" in block]
    (tmp_path / "readme.rs").write_text(setup)
    variables = {"ATOLL_ENDPOINT": traced.url, "OTEL_SERVICE_NAME": "rust-shop", "OTEL_EXPORTER_OTLP_ENDPOINT": traced.collector_url}
    run("traces", DEPENDENCIES + OLDER_OPENTELEMETRY, tmp_path, variables)

    # All spans of `tracing` have the scope of the application's tracer, so `traced.check` would not find the client's.
    collector = traced.collector
    (page,) = [span for span in list(collector.spans) if (span.service, span.name) == ("rust-shop", "page")]
    calls: list[Span] = [span for span in collector.below(page) if span.service == "rust-shop"]
    assert [(call.name, call.is_error) for call in calls] == [("get carts", False), ("put carts", False), ("put carts", True)]
    for call in calls:
        check_conventions(call, ["secret"])
    eventually("the trace reaches a replica", lambda: collector.reaches_replica(calls[1]))
