"""The Rust client, through the CLI, with one name for several routers."""

import signal

import pytest

from tests.support.hosts import ROUTER, Hosts, run, sh

pytestmark = [pytest.mark.ci, pytest.mark.isolated]


def test_a_frozen_address_is_avoided(binary, tmp_path):
    with Hosts(binary, 3) as hosts:
        names = tmp_path / "hosts"
        names.write_text("".join(f"{hosts.ip(k)} routers.test\n" for k in hosts.numbers()))
        sh("mount", "--bind", names, "/etc/hosts")
        hosts.atoll("put", "b", "key", "value")
        for k in hosts.numbers():
            hosts.processes[k, "router"].send_signal(signal.SIGSTOP)
            assert "value" in run([binary, "--endpoint", f"http://routers.test:{ROUTER}", "--timeout-ms", "30000", "get", "b", "key"])
            hosts.processes[k, "router"].send_signal(signal.SIGCONT)
