"""The chart beside other releases, as a subchart, and on platforms with rules of their own."""

import json
import re
import shutil
import subprocess

import pytest

from tests.deploy import blocks
from tests.deploy.sources import selectors_of
from tests.deploy.test_chart import HELMS, MONITORING, Chart, key_of, rules_of
from tests.support.tools import ROOT

pytestmark = [pytest.mark.ci, pytest.mark.needs("promtool")]

MONITORED = "--set=metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true,metrics.dashboards.enabled=true"


@pytest.fixture
def chart(cache):
    return Chart(ROOT, cache)


def with_readme_values(chart, tmp_path, start):
    (text,) = [block.text for block in blocks.blocks(ROOT, "helm/atoll/README.md") if block.text.startswith(start)]
    (tmp_path / "values.yaml").write_text(text)
    return chart.render("-f", tmp_path / "values.yaml")


def test_rules_are_those_of_the_file_for_one_release(chart, tmp_path):
    spec = chart.render(MONITORED, "-a", MONITORING).one("PrometheusRule")["spec"]
    (tmp_path / "rules.yaml").write_text(json.dumps(spec))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules.yaml"], check=True)
    scope, originals = 'namespace="shop",pod=~"rel-atoll-[0-9]+"', rules_of(chart)
    for rule in (rule for group in spec["groups"] for rule in group["rules"]):
        assert all(scope in selector for selector in selectors_of(rule["expr"])), rule
        assert rule["labels"].pop("release") == "rel" and "ALERTS{alertname" not in rule["expr"]
        unscoped = re.sub(rf'{re.escape(scope)},?|release="rel",', "", rule["expr"]).replace("{}", "")
        assert rule | {"expr": unscoped} == originals.pop(key_of(rule["alert"], rule["labels"]))
    assert not originals


def test_documented_setup_matches_the_selectors_of_kube_prometheus_stack(chart):
    (command,) = [block.text for block in blocks.blocks(ROOT, "docs/monitoring.md") if block.text.startswith("helm upgrade")]
    r = chart.render("--set", ",".join(re.findall(r"--set (\S+)", command)), "-a", MONITORING)
    for kind in ("PodMonitor", "PrometheusRule"):
        assert r.one(kind)["metadata"]["labels"]["release"] == "kube-prometheus-stack"


def left_out(chart: Chart, *settings: str, helm: str = "helm4") -> set[str]:
    """The rules that are missing with these entries of `disabled`."""
    options = [f"--set=metrics.prometheusRule.disabled.{setting}" for setting in settings]
    groups = chart.render(MONITORED, "-a", MONITORING, *options, helm=helm).one("PrometheusRule")["spec"]["groups"]
    return set(rules_of(chart)) - {key_of(rule["alert"], rule["labels"]) for group in groups for rule in group["rules"]}


@pytest.mark.parametrize("helm", HELMS)
def test_single_alerts_and_conditions_can_be_disabled(chart: Chart, helm: str) -> None:
    settings = ["AtollSpaceReclaimable=true", "AtollLatencyHigh/ReadsStale=true", "AtollScrubSlow=true", "AtollOverloaded=false", "AtollShedding=false"]
    wanted = {"AtollSpaceReclaimable", "AtollLatencyHigh/ReadsStale", "AtollScrubSlow/ScrubOverdue", "AtollScrubSlow/TreeIncomplete"}
    assert left_out(chart, *settings, helm=helm) == wanted


@pytest.mark.parametrize(
    ("key", "error"),
    [
        ("AtollReads", "there is no alert AtollReads"),
        ("AtollOverloaded/ReadsStale", "there is no alert AtollOverloaded/ReadsStale"),
        ("AtollReadsStale", "and set AtollLatencyHigh/ReadsStale"),
    ],
)
def test_disabling_an_unknown_alert_fails(chart: Chart, key: str, error: str) -> None:
    with pytest.raises(AssertionError, match=error):
        left_out(chart, f"{key}=true")


def test_gitops_renders_monitoring_without_a_cluster(chart):
    r = chart.render(MONITORED, "-f", chart.path / "ci/gitops-values.yaml", "--set=gitops.inspect=false,replicaCount=3")
    assert r.of("PodMonitor") and r.of("PrometheusRule")
    assert list(r.one("ConfigMap", "-dashboard-overview")["data"]) == ["atoll-overview.json"]


@pytest.mark.parametrize("helm", HELMS)
def test_subchart_follows_its_condition(chart, tmp_path, helm):
    shutil.copytree(chart.path, tmp_path / "charts/atoll")
    dependency = {"name": "atoll", "version": "*", "condition": "atoll.enabled"}
    (tmp_path / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}))
    assert chart.render("--set=atoll.enabled=true,atoll.gitops.inspect=true", path=tmp_path, helm=helm).of("StatefulSet")
    assert not chart.render("--set=atoll.enabled=false", path=tmp_path, helm=helm).objects


@pytest.mark.parametrize(("name", "suffix"), [("service", "-atoll"), ("regionLink", "-regions")])
def test_services_take_a_family_and_a_class(chart, name, suffix):
    wanted = {"type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "loadBalancerClass": "example.com/lb"}
    options = ["--set=regionLink.enabled=true,tls.enabled=true", *(f"--set={name}.{key}={value}" for key, value in wanted.items())]
    assert wanted.items() <= chart.render(*options, "--set=listenAddress=[::]").one("Service", suffix)["spec"].items()
    with pytest.raises(AssertionError, match="set listenAddress"):
        chart.render(*options)


def test_openshift_values_leave_no_fixed_ids(chart, tmp_path):
    assert "65532" not in json.dumps([one.get("spec") for one in with_readme_values(chart, tmp_path, "podSecurityContext").objects])


def test_collector_values_set_the_endpoint_and_open_its_port(chart, tmp_path):
    r = with_readme_values(chart, tmp_path, "router")
    assert sum("otlp_endpoint" in settings["telemetry"] for settings in r.settings().values()) == 2
    assert r.one("NetworkPolicy")["spec"]["egress"][-1]["ports"][0]["port"] == 4318
