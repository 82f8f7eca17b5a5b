"""libFuzzer finds no panic, overflow or hang in the parsers."""

import re
import signal
import subprocess
import time
import tomllib

import pytest

from tests.fuzz.seeds import SEEDS
from tests.support.hosts import cpu_seconds
from tests.support.tools import ROOT, TARGET, build_fuzzers

pytestmark = [pytest.mark.fuzz, pytest.mark.needs("c++")]

HERE, WORK = ROOT / "tests/fuzz", TARGET / "fuzz"
OPTIONS = ["-timeout=0", "-report_slow_units=86400", "-max_len=5000", "-entropic_scale_per_exec_time=1", "-print_final_stats=1"]
# CPU seconds that a fuzzer gets to stop. If it needs more, an input hangs.
GRACE_S = 30


@pytest.fixture(params=[target["name"] for target in tomllib.loads((HERE / "Cargo.toml").read_text())["bin"]])
def fuzzer(request):
    return build_fuzzers(request.param) / request.param


def test_parser(fuzzer, seconds=60):
    corpus, log = WORK / "corpus" / fuzzer.name, WORK / f"{fuzzer.name}.log"
    for folder in (corpus, WORK / "findings"):
        folder.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(SEEDS[fuzzer.name]()):
        (corpus / f"seed-{number}").write_bytes(seed)
    command = [fuzzer, *OPTIONS, f"-artifact_prefix={WORK}/findings/{fuzzer.name}-", corpus]
    with log.open("wb") as output, subprocess.Popen(command, stderr=output) as process:
        try:
            # libFuzzer's own limits use wall time, so a busy machine would shorten a run, and a stall would look like a hang.
            while process.poll() is None:
                if (used := cpu_seconds(process.pid)) >= seconds:
                    process.send_signal(signal.SIGABRT if used >= seconds + GRACE_S else signal.SIGUSR1)
                time.sleep(1)
        finally:
            process.kill()
    text = log.read_text(errors="replace")
    print(*re.findall(r"Seed: \d+|number_of_executed_units: \d+", text), *re.findall(r"cov: \d+", text)[-1:], sep=", ")
    assert process.returncode == 0, "\n".join([*re.findall(r"(?s)(?:panicked|ERROR).*", text), f"To reproduce it: {fuzzer} FILE"])
