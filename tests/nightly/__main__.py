"""Runs the suites that have no result for this commit yet, or the named ones again. Needs root. Logs go to target/nightly; tests/README.md describes the suites."""

import argparse
import fcntl
import hashlib
import os
import signal
import subprocess
import sys
import time

from tests.nightly.runner import Record, report, run, unfinished
from tests.nightly.suites import NIGHTLY, RELEASE_CHECK, builds
from tests.support.tools import ROOT, TARGET

GROUPS = {"nightly": NIGHTLY, "release-check": RELEASE_CHECK}


def source_state() -> str:
    """The commit, with a digest of any uncommitted changes."""
    script = "git diff --binary HEAD; git ls-files -z --others --exclude-standard | xargs -0r sha256sum --"
    changes = subprocess.check_output(script, shell=True, cwd=ROOT)
    commit = subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], cwd=ROOT, text=True).strip()
    return f"{commit}-dirty-{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


def main(group: str, arguments: list[str]) -> int:
    suites = [suite for lane in GROUPS[group] for suite in lane]
    known = [suite.name for suite in suites]
    parser = argparse.ArgumentParser(f"just {group}", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="SUITE", help=", ".join(known))
    names = parser.parse_args(arguments).names
    if unknown := [name for name in names if name not in known]:
        parser.error(f"no suite {', '.join(unknown)}; choose from {', '.join(known)}")

    state = source_state()
    record = Record(TARGET / "nightly" / state)
    try:
        fcntl.flock(os.open(record.folder.parent, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit(f"another run is using {record.folder.parent}")

    def check_source() -> None:
        if source_state() != state:
            sys.exit("the source has changed during the run")

    lanes = [[suite for suite in lane if suite.name in names] for lane in GROUPS[group]] if names else unfinished(GROUPS[group], record)
    for command in builds([suite for lane in lanes for suite in lane]):
        if subprocess.run(["bash", "-xec", command], cwd=ROOT, check=False).returncode:
            sys.exit("the build has failed")
    print(f"the logs are in {record.folder}", flush=True)
    started = time.monotonic()
    run(lanes, record, check_source)
    print(f"{(time.monotonic() - started) / 60:.0f} min after the build")
    return 0 if report([suite for suite in suites if suite.name in (names or known)], record) else 1


if __name__ == "__main__":
    os.environ["PYTHONUNBUFFERED"] = "1"
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("interrupted; finished suites are recorded"))
    sys.exit(main(sys.argv[1], sys.argv[2:]))
