"""On a machine with many cores, each process stays well within its memory limit in the Helm chart."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.deploy import chart_tools
from tests.deploy.rendered import INSPECT, Rendered
from tests.support.harness import eventually
from tests.support.hosts import SERVICES, Hosts, run, sh
from tests.support.tools import ROOT

pytestmark = [pytest.mark.chaos, pytest.mark.isolated, pytest.mark.needs("gcc", "wrk")]

CORES = 192
CHART = ROOT / "helm/atoll"
# The name of each service in the chart's values.
IN_CHART = {"membership": "membershipSvc", "storage-node": "storage", "router": "router", "anti-entropy-worker": "antiEntropy"}
LOAD = """
function request()
  local path = "/v1/kv/things/" .. math.random(4000)
  if math.random(2) == 1 then return wrk.format("GET", path) end
  return wrk.format("PUT", path, nil, string.rep("v", math.random(100, 50000)))
end
"""


@pytest.fixture
def chart():
    return Rendered(run([chart_tools.installed() / "bin/helm4", "template", "atoll", CHART, INSPECT]))


def limit_mib(name):
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    return int(values[name]["resources"]["limits"]["memory"].removesuffix("Mi"))


def settings_of(chart):
    """The settings that the chart derives from its limits."""
    files = chart.settings()
    storage = {
        "store.cache_bytes": files["storage.toml"]["store"]["cache_bytes"],
        "store.memtable_bytes": files["storage.toml"]["store"]["memtable_bytes"],
        "store.idempotency_bytes": files["storage.toml"]["store"]["idempotency_bytes"],
        "limits.body_bytes": files["storage.toml"]["limits"]["body_bytes"],
    }
    return {"storage-node": storage, "router": {"limits.body_bytes": files["router.toml"]["limits"]["body_bytes"]}}


def peak_mib(process):
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) // 1024


def load(hosts, script):
    report = run(["wrk", "--threads=1", "--connections=128", "--duration=30s", "--timeout=30s", "--script", script, hosts.url(1)])
    assert int(re.search(r"(\d+) requests in", report)[1]) > 1000, report


def peak_mib_of_backup(hosts, folder, environment):
    backup = subprocess.Popen([hosts.binary, "backup", "--out", folder, "--endpoint", hosts.url(1)], env=os.environ | environment)
    _, status, usage = os.wait4(backup.pid, 0)
    backup.returncode = os.waitstatus_to_exitcode(status)
    assert backup.returncode == 0
    return usage.ru_maxrss // 1024


@pytest.mark.parametrize("huge_pages", ["default", "always"])
def test_load_a_rebuild_and_a_backup_take_at_most_two_thirds_of_the_limits(binary, chart, tmp_path, huge_pages):
    library = tmp_path / "many_cores.so"
    sh("gcc", "-shared", "-fPIC", f"-DCORES={CORES}", "-o", library, Path(__file__).with_name("many_cores.c"))
    script = tmp_path / "load.lua"
    script.write_text(LOAD)
    variables = {"LD_PRELOAD": str(library), "_RJEM_MALLOC_CONF": f"thp:{huge_pages}"}
    environment = {(k, service): variables for k in (1, 2, 3) for service in SERVICES}
    with Hosts(binary, 3, settings=settings_of(chart), environment=environment) as hosts:
        assert len(os.listdir(f"/proc/{hosts.processes[1, 'router'].pid}/task")) > 16
        hosts.atoll("bucket", "set", "things", "--reconciliation", "lww")
        load(hosts, script)
        hosts.stop(3)
        # Nothing settles now, so the others keep hints and all idempotency keys.
        load(hosts, script)
        shutil.rmtree(hosts.data_dir(3, "storage-node"))
        hosts.start(3)
        load(hosts, script)
        eventually("host 3 is rebuilt", lambda: not hosts.unequal(), 600, 2)
        peaks = {"backup": peak_mib_of_backup(hosts, tmp_path / "backup", variables)}
        for service, name in IN_CHART.items():
            peaks[name] = max(peak_mib(hosts.processes[k, service]) for k in hosts.numbers())
    print({name: f"{peak} of {limit_mib(name)} MiB" for name, peak in peaks.items()})
    assert [name for name, peak in peaks.items() if peak > limit_mib(name) * 2 / 3] == []
