"""The chart as Argo CD applies it, in the cluster that `kubectl` points to: rendered without access to the cluster, with the hook first."""

import argparse
import json
import os
import subprocess

import pytest
import yaml

from tests.deploy.blocks import blocks
from tests.deploy.cluster import Load, lost
from tests.deploy.kubernetes import HOSTS, RELEASE, Release, run
from tests.deploy.volumes import ready
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = pytest.mark.kubernetes


def sync(release: Release, *values: str) -> None:
    """Runs the hook of upgrades to its end, then applies everything that is no hook."""
    files = ["-f", release.folder / "values.yaml"]
    given = [word for value in ("service.type=NodePort,podAntiAffinity.type=soft", *values) for word in ("--set", value)]
    objects = [o for o in yaml.safe_load_all(run("helm", "template", RELEASE, release.chart, "-n", release.namespace, *files, *given)) if o]
    assert not [o for o in objects if o["kind"] == "Secret"], "a render has secrets"
    for hook in ("pre-upgrade", None):
        chosen = [o for o in objects if o["metadata"].get("annotations", {}).get("helm.sh/hook") == hook]
        (file := release.folder / "objects.yaml").write_text(yaml.safe_dump_all(chosen))
        release.kubectl("apply", "-f", file)
        if hook:
            release.kubectl("wait", "--for=condition=complete", "--timeout=10m", "-f", file)
            release.kubectl("delete", "-f", file)


def test_gitops(binary, tmp_path):
    """The first sync, a canary, a scale-down, and the sync that repairs an outage."""
    release = Release(ROOT, argparse.Namespace(), tmp_path)
    release.auth_secret = "atoll-api-keys"
    secrets, values = (block.text for block in blocks(ROOT, "helm/atoll/README.md") if block.section == "GitOps")
    (tmp_path / "values.yaml").write_text(values)
    (tmp_path / "atoll").symlink_to(binary)
    run("kubectl", "create", "namespace", release.namespace)
    try:
        sync(release)
        script = secrets.replace("kubectl ", f"kubectl -n {release.namespace} ")
        subprocess.run(["bash", "-euc", script], cwd=tmp_path, env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}, check=True)
        release.settled()
        with Load(2, release.door(), 0.05, 5) as load:
            before = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in release.pods()}
            sync(release, "router.logLevel=debug", f"updateStrategy.partition={HOSTS - 1}")
            release.settled()
            assert [pod["metadata"]["name"] for pod in release.pods() if pod["metadata"]["uid"] not in before.values()] == [f"{RELEASE}-{HOSTS - 1}"]
            for replicas in (HOSTS + 1, HOSTS):
                sync(release, f"replicaCount={replicas}")
                release.settled()
                members = json.loads(release.atoll("status", "--json"))["members"]
                assert sum(member["status"] in ("member", "leaving") for member in members) == replicas, members
        sync(release, "router.config.no_such_setting=1")
        release.kubectl("delete", "pods", "-l", "app.kubernetes.io/component=node")
        until("no pod serves", 120, lambda: len(release.pods()) == HOSTS and not ready(release))
        sync(release)
        release.kubectl("delete", "pods", "-l", "app.kubernetes.io/component=node")
        until("all pods serve", 300, lambda: len(ready(release)) == HOSTS)
        assert not load.refused and not lost(load.acked, (next(iter(release.nodes)),), release.door())
    finally:
        run("kubectl", "delete", "namespace", release.namespace, "--ignore-not-found", "--timeout=5m")
