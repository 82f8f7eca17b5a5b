"""Runs suites with timeouts, and records their results, so that an interrupted run resumes."""

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.support.tools import ROOT

PASSED, FAILED, TIMED_OUT, FOUND = "passed", "failed", "timed out", "found a bug"
# Time for a suite to stop its servers after an interrupt.
STOP_S = 30


@dataclass(frozen=True)
class Suite:
    name: str
    command: str
    timeout_minutes: float
    # It tries new inputs, so its failure says nothing about this commit in particular.
    is_search: bool = False
    # It needs a quiet machine, so it runs after all others.
    runs_alone: bool = False


class Record:
    """The results and logs of one state of the source, in a directory."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.file = folder, folder / "results.ndjson"
        self.file.touch()

    def log(self, suite: Suite) -> Path:
        return self.folder / f"{suite.name}.log"

    def results(self) -> dict[str, str]:
        """The latest result of each suite. The file also keeps the earlier ones."""
        return {entry["suite"]: entry["result"] for entry in map(json.loads, self.file.read_text().splitlines())}

    def add(self, suite: Suite, result: str, seconds: float) -> None:
        with self.file.open("a") as file:
            print(json.dumps({"commit": self.folder.name, "suite": suite.name, "result": result, "seconds": round(seconds)}), file=file)
        print(f"{suite.name}: {result} after {seconds / 60:.1f} min", flush=True)


class Running:
    """A suite in a process group of its own."""

    def __init__(self, suite: Suite, log: Path) -> None:
        print(f"{suite.name}: started", flush=True)
        self.suite, self.started = suite, time.monotonic()
        with log.open("a") as output:
            command = ["bash", "-xec", suite.command]
            self.process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0)

    def seconds(self) -> float:
        return time.monotonic() - self.started

    def result(self) -> str | None:
        if self.process.poll() is None:
            return TIMED_OUT if self.seconds() > 60 * self.suite.timeout_minutes else None
        if self.process.returncode == 0:
            return PASSED
        return FOUND if self.suite.is_search else FAILED

    def stop(self) -> None:
        for number in (signal.SIGINT, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(self.process.pid, number)
                self.process.wait(STOP_S)


def run(lanes: Sequence[Sequence[Suite]], record: Record, check_source: Callable[[], None]) -> None:
    """Runs the lanes side by side, and the suites of each in order. `check_source` raises if a result would be about other code."""
    run_lanes([[suite for suite in lane if not suite.runs_alone] for lane in lanes], record, check_source)
    run_lanes([[suite for lane in lanes for suite in lane if suite.runs_alone]], record, check_source)


def run_lanes(lanes: Sequence[Sequence[Suite]], record: Record, check_source: Callable[[], None]) -> None:
    waiting, running = [list(lane) for lane in lanes], dict[int, Running]()
    try:
        while running or any(waiting):
            for number, lane in enumerate(waiting):
                if (current := running.get(number)) and (result := current.result()):
                    running.pop(number).stop()
                    check_source()
                    record.add(current.suite, result, current.seconds())
                if lane and number not in running:
                    suite = lane.pop(0)
                    running[number] = Running(suite, record.log(suite))
            time.sleep(0.2)
    finally:
        for current in running.values():
            current.stop()


def unfinished(lanes: Sequence[Sequence[Suite]], record: Record) -> list[list[Suite]]:
    """The suites without a result. One that has failed stays failed."""
    return [[suite for suite in lane if suite.name not in record.results()] for lane in lanes]


def report(suites: Sequence[Suite], record: Record) -> bool:
    """Names the suites that need attention, and returns the verdict."""
    results = [record.results()[suite.name] for suite in suites]
    for suite, result in zip(suites, results, strict=True):
        if result != PASSED:
            print(f"{suite.name} {result}: see {record.log(suite)}")
    print(f"{results.count(PASSED)} of {len(suites)} suites passed on {record.folder.name}; the record is {record.file}")
    return set(results) <= {PASSED, FOUND}
