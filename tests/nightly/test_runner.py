"""The runner of the long suites."""

import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.nightly.runner import Record, Suite, report, run, unfinished
from tests.nightly.suites import NIGHTLY, RELEASE_CHECK, properties
from tests.support.harness import eventually
from tests.support.tools import ROOT

pytestmark = pytest.mark.ci


def test_failures_and_timeouts_decide_the_verdict_but_searches_do_not(tmp_path):
    hangs = Suite("hangs", f"sleep 600 & echo $! >{tmp_path}/pid; wait", 0.1)
    fails, search, passes = Suite("fails", "false", 1), Suite("search", "false", 1, is_search=True), Suite("passes", "true", 1)
    record = Record(tmp_path)
    run([[hangs], [fails, search, passes]], record, lambda: None)
    assert record.results() == {"hangs": "timed out", "fails": "failed", "search": "found a bug", "passes": "passed"}
    assert [report([passes, suite], record) for suite in (hangs, fails, search)] == [False, False, True]
    child = Path("/proc", (tmp_path / "pid").read_text().strip(), "exe")
    eventually("the child of the suite is gone", lambda: not child.exists())


def test_interrupted_run_resumes_and_keeps_its_failures(tmp_path):
    lanes = [[Suite("first", "false", 1), Suite("second", "true", 1)]]
    with pytest.raises(StopIteration):
        run(lanes, Record(tmp_path), iter([None]).__next__)
    assert unfinished(lanes, Record(tmp_path)) == [lanes[0][1:]]


def test_every_marker_has_its_suite():
    markers = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["markers"]
    for kind, lanes in (("nightly", NIGHTLY), ("release check", RELEASE_CHECK)):
        wanted = re.findall(rf"(\w+): {kind},", " ".join(markers))
        assert wanted and set(wanted) <= {suite.name for lane in lanes for suite in lane}


def test_every_property_test_is_in_a_target_that_runs_whole():
    targets, _, names = properties("properties", 4, 1).command.partition(" -- ")
    assert names == "--include-ignored"
    folders = [f"/tests/{name}/" for name in re.findall(r"--test (\w+)", targets)]
    if "--lib" in targets:
        folders.append("/src/")
    files = subprocess.check_output(["git", "grep", "-lE", "proptest|strategy::", "*.rs"], cwd=ROOT, text=True).split()
    assert "storage-node/src/store/tests/model.rs" in files
    assert [file for file in files if not any(folder in file for folder in folders)] == []


def test_a_suite_that_runs_alone_waits_for_all_lanes(tmp_path):
    alone = Suite("alone", f"test -e {tmp_path}/done", 1, runs_alone=True)
    run([[alone], [Suite("other", f"sleep 1; touch {tmp_path}/done", 1)]], Record(tmp_path), lambda: None)
    assert Record(tmp_path).results() == {"other": "passed", "alone": "passed"}
