"""The chart in the cluster that `kubectl` points to: its operations one after the other, under load, in a namespace of their own.

tests/README.md lists what the cluster needs."""

import argparse
import json
import os
import pathlib
import shlex
import subprocess
import tempfile
import threading
import time
from typing import Self

import pytest

from tests.deploy.blocks import blocks
from tests.deploy.cluster import Load, lost
from tests.deploy.devcluster import Prometheus, condition_of
from tests.deploy.kubernetes import HOSTS, MORE, RELEASE, Release, run
from tests.deploy.partition import all_cut_off, all_restart, pod_cut_off
from tests.deploy.volumes import founders_lost, grown_and_lost, held_rebuild, lost_volumes, old_volume
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = [pytest.mark.kubernetes, pytest.mark.needs("promtool")]

PAUSE_S = 0.05
# Until Kubernetes has noticed that a node is dead, the Service sends a third of all new connections there, whichever
# living node is asked. Who is refused a connection connects again.
ROUNDS = 5
# After the last operation. Rates of five minutes may still show it until then.
QUIET_S = 360
# It looks back for an hour, in which this run has written all the time.
LOOKS_BACK = {"DiskFillsUp"}
# What an operation is not planned to do: whoever is told of it is not misled.
EXPECTED = {
    "node_dies": {"PeerDown", "ProcessDown"}, "lost_volumes": {"PeerDown"}, "held_rebuild": {"PeerDown"},
    "old_volume": {"PeerDown", "NodeRemoved"}, "grown_and_lost": {"PeerDown"},
}
# Without it in the cluster, `monitored` adds what it reads for as long as the test runs.
OPERATOR = "github.com/prometheus-operator/prometheus-operator@v0.86.1"
WATCHED = ["podmonitors", "prometheusrules"]
METRICS_PORTS = {"request-router": 7701, "storage-node": 7711, "membership-svc": 7721, "anti-entropy-worker": 7731}


def install(release: Release) -> None:
    """Three hosts found their cluster."""
    kind = "hard" if release.most == MORE else "soft"
    values = ["-f", str(release.options.values)] if release.options.values else []
    release.upgrade("service.type=NodePort,redis.enabled=true", f"podAntiAffinity.type={kind}", command=("install", "--create-namespace", *values))


def helm_test(release: Release) -> None:
    """`helm test`."""
    run("helm", "test", RELEASE, "-n", release.namespace)


def restart(release: Release) -> None:
    """Every pod, one after the other."""
    release.kubectl("rollout", "restart", "statefulset", RELEASE)
    release.settled()


def upgrade(release: Release) -> None:
    """A changed setting."""
    release.upgrade("router.logLevel=debug")


def rollback(release: Release) -> None:
    """Back to the revision before."""
    run("helm", "rollback", RELEASE, "-n", release.namespace, "--wait", "--timeout", "15m")
    release.settled()


def monitored(release: Release) -> None:
    """The command of docs/monitoring.md, for the operator of Prometheus and the sidecar of Grafana."""
    root = release.chart.parents[1]
    command = next(block.text for block in blocks(root, "docs/monitoring.md") if block.text.startswith("helm upgrade"))
    with Definitions():
        subprocess.run(["bash", "-euc", command], cwd=root, env={**os.environ, "HELM_NAMESPACE": release.namespace}, check=True, timeout=900,
                       stdout=subprocess.DEVNULL)
        release.settled()
        made = release.kubectl("get", ",".join(WATCHED), "-o", "jsonpath={.items[*].kind}").split()
        assert {"PodMonitor", "PrometheusRule"} <= set(made), made
        dashboards = release.kubectl("get", "configmaps", "-l", "grafana_dashboard", "-o", "name").split()
        assert len(dashboards) == len(list(release.chart.glob("dashboards/*.json"))), dashboards
        rollback(release)


class Definitions:
    """The custom resources of the operator, if the cluster has none."""

    def __enter__(self) -> None:
        self.files = []
        if "podmonitors" not in run("kubectl", "api-resources", "--api-group=monitoring.coreos.com", "-o", "name"):
            folder = pathlib.Path(json.loads(run("go", "mod", "download", "-json", OPERATOR))["Dir"], "example/prometheus-operator-crd")
            self.files = [word for name in WATCHED for word in ("-f", folder / f"monitoring.coreos.com_{name}.yaml")]
            run("kubectl", "create", *self.files)
            run("kubectl", "wait", "--for=condition=established", "--timeout=1m", *self.files)

    def __exit__(self, *_: object) -> None:
        if self.files:
            run("kubectl", "delete", *self.files)


def drains(release: Release) -> None:
    """The nodes of all pods, one after the other."""
    for node in sorted({pod["spec"]["nodeName"] for pod in release.pods()}):
        run("kubectl", "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=5m")
        run("kubectl", "uncordon", node)
        release.settled()


def more_hosts(release: Release) -> None:
    """New pods join."""
    release.upgrade(f"replicaCount={release.most}")


def fewer_hosts(release: Release) -> None:
    """They hand their data over, and go."""
    release.upgrade(f"replicaCount={HOSTS}")


def node_dies(release: Release) -> None:
    """A node of a pod loses its power, and boots a minute later."""
    node = next(pod["spec"]["nodeName"] for pod in release.pods() if pod["metadata"]["name"] == f"{RELEASE}-{HOSTS - 1}")
    run(*shlex.split(release.options.kill.format(node=node)))
    time.sleep(60)
    run(*shlex.split(release.options.revive.format(node=node)))
    release.settled()


def tls_optional(release: Release) -> None:
    """Every pod gets certificates, while clients speak in clear."""
    release.upgrade("tls.enabled=true,tls.optional=true")


def tls_only(release: Release) -> None:
    """Clients speak TLS by now; in clear nobody is heard any more."""
    release.upgrade("tls.optional=false")


class Scraped(Prometheus):
    """The metrics of all pods through the API of Kubernetes, and the alerts of the chart."""

    def __init__(self, release: Release, proxy: str):
        self.release, self.proxy, self.folder = release, proxy, release.folder
        self.targets, self.over = release.folder / "targets.json", threading.Event()
        self.find()
        self.finder = threading.Thread(target=self.find_again)
        super().__init__(self, 0, release.chart / "rules/atoll.rules.yaml")

    def __enter__(self) -> Self:
        self.finder.start()
        super().__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        self.finder.join()
        super().__exit__()

    def find_again(self) -> None:
        """Follows the pods, as the operator of Prometheus does."""
        while not self.over.wait(5):
            try:
                self.find()
            except RuntimeError as error:
                print(f"the pods are not known: {error}", flush=True)

    def find(self) -> None:
        """The processes of the pods that have an address."""
        space = self.release.namespace
        targets = [
            {"targets": [self.proxy],
             "labels": {"namespace": space, "pod": name, "container": container, "instance": f"{address}:{port}",
                        "__metrics_path__": f"/api/v1/namespaces/{space}/pods/{name}:{port}/proxy/metrics"}}
            for pod in self.release.pods() for name, address in [(pod["metadata"]["name"], pod["status"].get("podIP"))] if address
            for container, port in METRICS_PORTS.items()
        ]
        written = self.targets.with_suffix(".new")
        written.write_text(json.dumps(targets))
        written.replace(self.targets)

    def config(self) -> dict:
        """As the PodMonitor of the chart has it."""
        return {
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"}, "rule_files": [str(self.rules)],
            "scrape_configs": [{"job_name": "atoll", "file_sd_configs": [{"files": [str(self.targets)], "refresh_interval": "5s"}]}],
        }

    def fired(self, since: float) -> set[str]:
        """Conditions that fired after that time."""
        seconds = int(time.time() - since) + 1
        found = self.api("query", query=f'max by (alertname, condition) (max_over_time(ALERTS{{alertstate="firing"}}[{seconds}s]))')["result"]
        return {condition_of(series["metric"]) for series in found}

    def pending(self) -> set[str]:
        """Conditions that fire later if nothing changes: some wait for longer than all operations take."""
        found = self.api("query", query='count by (alertname, condition) (ALERTS{alertstate="pending"})')["result"]
        return {condition_of(series["metric"]) for series in found} - LOOKS_BACK


def operations(release: Release, prometheus: Scraped) -> list[str]:
    """Runs them, a line each; what was wrong."""
    wrong, acked = [], {}
    steps = [helm_test, restart, upgrade, rollback, monitored, drains, lost_volumes, more_hosts, fewer_hosts, held_rebuild, old_volume]
    steps += [grown_and_lost, fewer_hosts]
    steps += [node_dies] if release.options.kill else []
    steps += [tls_optional, tls_only]
    steps = [step for step in steps if step.__name__ in release.options.only or not release.options.only]
    for step in steps:
        begun = time.time()
        with Load(2, release.door(), PAUSE_S, ROUNDS) as load:
            load.progress("it begins", 60)
            try:
                step(release)
                said = "ok"
            except (AssertionError, RuntimeError) as finding:
                said = f"FAILED: {finding}"
                wrong.append(f"{step.__name__}: {finding}")
            load.progress("it is over", 60)
        alerts = prometheus.fired(begun) - EXPECTED.get(step.__name__, set())
        print(f"{step.__name__:<12} {time.time() - begun:5.0f} s  {load.count()} writes, {len(load.failures)} requests failed,"
              f" {len(load.refused)} writes refused, alerts: {', '.join(sorted(alerts)) or 'none'}  {said}", flush=True)
        for failure in load.failures[:5]:
            print(f"             {failure}", flush=True)
        acked |= load.acked
        if step is not node_dies and load.failures:
            wrong.append(f"{step.__name__}: {len(load.failures)} requests failed")
        if load.refused:
            wrong.append(f"{step.__name__}: {len(load.refused)} writes refused")
        wrong += [f"{step.__name__}: {alert} fired" for alert in alerts]
    try:
        until("no alert is pending", QUIET_S, lambda: not (pending := prometheus.pending()) or ", ".join(sorted(pending)))
    except AssertionError as finding:
        wrong.append(str(finding))
    outages(release, [*[pod_cut_off, all_cut_off] * bool(release.options.on_node), all_restart])
    missing = lost(acked, (next(iter(release.nodes)),), release.door())
    print(f"{len(acked)} acknowledged keys read back, {len(missing)} missing", flush=True)
    return wrong + missing[:10]


def outages(release: Release, steps: list) -> None:
    """The operations in which requests must fail, so they run without the load and the alerts."""
    for step in steps:
        if step.__name__ in release.options.only or not release.options.only:
            begun = time.time()
            step(release)
            print(f"{step.__name__:<12} {time.time() - begun:5.0f} s  ok", flush=True)


def test_operations(values=None, kill=None, revive=None, on_node=None, only=""):
    """`kill` and `revive` power a node off and on (kind: `docker kill {node}`, `docker start {node}`); without them no node dies.
    `on_node` runs its arguments as root on a node (kind: `docker exec {node}`); without it no pod is cut off.
    `values` is a file of chart values, and `only` names operations, separated by spaces."""
    options = argparse.Namespace(values=values, kill=kill, revive=revive, on_node=on_node, only=only.split())
    with tempfile.TemporaryDirectory() as folder:
        release = Release(ROOT, options, pathlib.Path(folder))
        proxy = subprocess.Popen(["kubectl", "proxy", "--port=0"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        try:
            address = proxy.stdout.readline().split()[-1]
            begun = time.time()
            install(release)
            print(f"install      {time.time() - begun:5.0f} s", flush=True)
            with Scraped(release, address) as prometheus:
                wrong = operations(release, prometheus)
            outages(release, [founders_lost])
        finally:
            proxy.terminate()
            proxy.wait()
            run("kubectl", "delete", "namespace", release.namespace, "--ignore-not-found", "--timeout=5m")
    assert not wrong, "\n".join(wrong)
