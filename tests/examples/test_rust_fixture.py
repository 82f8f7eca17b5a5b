"""Runs the test of the Rust client's README, with its fixture."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.examples import rust
from tests.support.tools import ROOT


@pytest.mark.examples
@pytest.mark.xdist_group("rust")
def test_the_fixture_starts_and_stops_a_cluster(binary: Path, tmp_path: Path) -> None:
    manifest, *blocks = rust.blocks((ROOT / rust.PAGE).read_text())
    (fixture,) = [block for block in blocks if "#[tokio::test]" in block]
    (tmp_path / "fixture.rs").write_text(fixture)
    subprocess.run(["rustc", "--test", *rust.options(manifest, tmp_path), tmp_path / "fixture.rs"], cwd=ROOT, check=True)
    variables = {"PATH": f"{binary.parent}{os.pathsep}{os.environ['PATH']}", "TMPDIR": str(tmp_path)}
    # The cluster's processes inherit standard error, so this returns only when they have all ended.
    done = subprocess.run([tmp_path / "fixture"], env=os.environ | variables, capture_output=True, text=True, timeout=300, check=False)
    assert "ok. 1 passed" in done.stdout, done.stdout + done.stderr
