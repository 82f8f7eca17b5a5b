"""Clusters that are measured against each other, loaded in turns of less than half a second.

A machine whose speed changes from one second to the next changes it for all of them: with turns of some
seconds the ratio of two equal clusters varies by a tenth from one to the next, like this by a hundredth.
"""

import itertools
import json
import os
import signal
import subprocess

from tests.support.harness import PORTS_PER_HOST, Dev, free_base

TURN_S = 0.4
# For all that are measured together.
SECONDS, WARMUP_S = 60, 6
CLIENTS = 64
MIXES = {"GET": "read=1", "PUT": "update=1"}


class Cluster(Dev):
    """A development cluster of three hosts."""

    def __init__(self, binary, data, secure=False):
        self.base_port, self.secure = free_base(3), secure
        super().__init__(binary, data, "--base-port", self.base_port, *["--secure"] * secure)

    def bench(self, what):
        """The command that measures requests, and its environment. All keys are written before: an update of a key
        whose context is not known reads first, and would count as one request."""
        targets = ",".join(f"127.0.0.1:{self.base_port + PORTS_PER_HOST * host}" for host in range(3))
        command = [self.binary, "bench", "--target", targets, "--mix", MIXES[what], "--clients", str(CLIENTS)]
        command += ["--duration", str(SECONDS), "--warmup", str(WARMUP_S), "--pids", ",".join(map(str, self.pids())), "--json"]
        if not self.secure:
            return command, {}
        key = (self.data / "admin-key").read_text().strip()
        return command, {"ATOLL_CA_FILE": str(self.data / "ca.crt"), "ATOLL_API_KEY": key}


def cpu_in_turns(benches):
    """Runs one `atoll bench --json` for each cluster, or what reports like it, of which one at a time is awake;
    microseconds of CPU of all server processes per operation, for each. `benches` are commands with what they need in
    their environment."""
    started = [
        subprocess.Popen(
            command, env={**os.environ, **environment}, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        for command, environment in benches
    ]
    try:
        for bench in started:
            os.killpg(bench.pid, signal.SIGSTOP)
        for bench in itertools.cycle(started):
            os.killpg(bench.pid, signal.SIGCONT)
            try:
                bench.wait(TURN_S)
                break
            except subprocess.TimeoutExpired:
                os.killpg(bench.pid, signal.SIGSTOP)
        for bench in started:
            if bench.poll() is None:
                os.killpg(bench.pid, signal.SIGCONT)
        reports = [json.loads(bench.communicate()[0]) for bench in started]
    finally:
        for bench in started:
            if bench.poll() is None:
                os.killpg(bench.pid, signal.SIGKILL)
            bench.wait()
    assert not any(report["errors"] for report in reports), [report["errors"] for report in reports]
    return [report["servers"]["cpu_us_per_op"] for report in reports]
