"""The chart refuses a render that would replace a secret, drop a host or publish an unprotected API."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.deploy import blocks, running
from tests.deploy.apiserver import ApiServer
from tests.deploy.rendered import INSPECT, Rendered
from tests.deploy.test_chart import HELMS, Chart
from tests.support.tools import ROOT

pytestmark = pytest.mark.ci

OWNER = {"meta.helm.sh/release-name": "rel", "meta.helm.sh/release-namespace": "shop"}
MISSING = "set replicaCount, auth.existingSecret, clusterSecret.existingSecret, peerAuth.existingSecret, tls.existingSecret,"
NO_TLS = "TLS (tls.enabled without tls.optional)"
NO_KEYS = "API keys (auth.enabled)"


@pytest.fixture
def chart(cache: Path) -> Chart:
    return Chart(ROOT, cache)


def template(chart: Chart, *options: object, helm: str = "helm4") -> subprocess.CompletedProcess[str]:
    """`helm template` with only these options."""
    return chart.helm(helm, "template", "rel", chart.path, "-n", "shop", "--kube-version=1.36", *options)


def accepted(done: subprocess.CompletedProcess[str]) -> Rendered:
    assert done.returncode == 0, done.stderr
    return Rendered(done.stdout)


def check_refused(done: subprocess.CompletedProcess[str], reason: str) -> None:
    assert done.returncode != 0, "the chart was rendered"
    assert reason in done.stderr


def cluster_with(release: Rendered, *own_secrets: str) -> dict[str, Any]:
    """The objects of a cluster in which the release and the user's Secrets are installed, by their paths."""
    secrets: list[dict[str, Any]] = [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}} for name in own_secrets]
    objects = {f"/api/v1/namespaces/shop/secrets/{secret['metadata']['name']}": secret for secret in secrets + release.of("Secret")}
    objects["/apis/apps/v1/namespaces/shop/statefulsets/rel-atoll"] = release.workload()
    for one in objects.values():
        one["metadata"].setdefault("annotations", {}).update(OWNER)
    return objects


@pytest.mark.parametrize("helm", HELMS)
@pytest.mark.parametrize("options", [[], ["--set=gitops.enabled=false"], ["--set=gitops.enabled=true", INSPECT]])
def test_a_render_without_a_cluster_names_all_that_is_missing(chart: Chart, helm: str, options: list[str]) -> None:
    check_refused(template(chart, "--set=tls.enabled=true", *options, helm=helm), MISSING)


@pytest.mark.parametrize("helm", HELMS)
def test_a_render_without_a_cluster_is_stable_and_hands_data_over(chart: Chart, helm: str, tmp_path: Path) -> None:
    _, values = (block.text for block in blocks.blocks(ROOT, "helm/atoll/README.md") if block.section == "GitOps")
    (tmp_path / "values.yaml").write_text(values)
    options = ["-f", tmp_path / "values.yaml", "--set=tls.enabled=true,tls.existingSecret=own"]
    first = accepted(template(chart, *options, helm=helm))
    second = accepted(template(chart, "-f", chart.path / "values-gitops.yaml", *options, helm=helm))
    assert first.text == second.text
    assert not first.of("Secret")
    running.first_sync(first)
    (container,) = first.one("Job", "-decommission-upgrade")["spec"]["template"]["spec"]["containers"]
    assert container["args"][-2:] == ["--prefix=rel-atoll-", "--ordinals-from=3"]


@pytest.mark.parametrize("helm", HELMS)
def test_an_empty_cluster_gets_generated_secrets_that_no_tool_prunes(chart: Chart, helm: str) -> None:
    with ApiServer(running.listing("Pod", [])) as api:
        options = [*api.helm_options(), "--set=tls.enabled=true"]
        secrets = accepted(template(chart, *options, helm=helm)).of("Secret")
        check_refused(template(chart, *options, "-f", chart.path / "values-gitops.yaml", helm=helm), MISSING)
    assert len(secrets) == 4
    kept = {"helm.sh/resource-policy": "keep", "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}
    for secret in secrets:
        assert kept.items() <= secret["metadata"]["annotations"].items()


@pytest.mark.parametrize("helm", HELMS)
@pytest.mark.parametrize(
    ("section", "others"),
    [("clusterSecret", {}), ("auth", {}), ("peerAuth", {}), ("tls", {}), ("tls", {"trustBundle": {"configMap": "cas"}})],
)
def test_an_upgrade_that_omits_a_secret_in_use_is_refused(chart: Chart, helm: str, section: str, others: dict[str, Any]) -> None:
    common = [f"--set-json={section}={json.dumps(others)}", "--set=tls.enabled=true,replicaCount=3"]
    installed = chart.render(*common, f"--set={section}.existingSecret=own")
    objects = cluster_with(installed, "own")
    with ApiServer(objects) as api:
        options = [*api.helm_options(), *common]
        check_refused(template(chart, *options, helm=helm), f"{section}.existingSecret is not set, but the running cluster uses the Secret own")
        accepted(template(chart, *options, f"--set={section}.existingSecret=another", helm=helm))
        # Stopped pods cannot disagree about a secret.
        installed.workload()["spec"]["replicas"] = 0
        accepted(template(chart, *options, helm=helm))
        # Pods that wait for a Secret that does not exist have never used it.
        installed.workload()["spec"]["replicas"] = 3
        del objects["/api/v1/namespaces/shop/secrets/own"]
        accepted(template(chart, *options, helm=helm))


@pytest.mark.parametrize("helm", HELMS)
@pytest.mark.parametrize(
    ("values", "missing"),
    [
        ("regionLink.type=LoadBalancer", NO_TLS),
        ("regionLink.type=NodePort", NO_TLS),
        ("regionLink.sourceRanges={192.0.2.0/24}", NO_TLS),
        ("tls.enabled=true,tls.optional=true", NO_TLS),
        ("tls.enabled=true,router.config.tls.optional=true", NO_TLS),
        ("tls.enabled=true,auth.enabled=false", NO_KEYS),
        ("tls.enabled=true,router.config.auth.mode=none", NO_KEYS),
        ("auth.enabled=false", f"{NO_TLS} and {NO_KEYS}"),
        ("tls.enabled=true", None),
        ("auth.enabled=false,regionLink.type=ClusterIP", None),
        ("auth.enabled=false,regionLink.allowInsecure=true", None),
    ],
)
def test_the_service_for_regions_needs_tls_and_api_keys(chart: Chart, helm: str, values: str, missing: str | None) -> None:
    done = template(chart, INSPECT, f"--set=regionLink.enabled=true,{values}", helm=helm)
    if missing:
        check_refused(done, f"the routers must require {missing}.")
    else:
        accepted(done).one("Service", "-regions")
