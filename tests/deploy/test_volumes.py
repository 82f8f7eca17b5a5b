"""The steps of UPGRADING.md that delete the StatefulSet, on a real control plane. The cluster has six hosts, and no `replicaCount` in its values.

No pod runs here. `test_kubernetes.py` covers the rebuild of a replaced volume."""

import json
import subprocess
import uuid

import pytest

from tests.deploy.blocks import blocks
from tests.deploy.chart_tools import HELMS
from tests.deploy.control_plane import control_plane
from tests.support.harness import eventually
from tests.support.tools import ROOT, conda

pytestmark = pytest.mark.volumes

HOSTS = 6
PATIENCE_S = 180
UPGRADE = "helm upgrade atoll helm/atoll --reset-then-reuse-values"


class Release:
    """The chart in a namespace of its own, with a storage class of the same name."""

    def __init__(self, environment, helm):
        self.environment = environment | {"PATH": f"{conda(HELMS[helm])}:{environment['PATH']}"}
        self.namespace = f"test-{uuid.uuid4().hex[:8]}"

    def run(self, script, given=""):
        command = ["bash", "-euo", "pipefail", "-c", script]
        done = subprocess.run(command, input=given, cwd=ROOT, env=self.environment, capture_output=True, text=True, timeout=600, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return done.stdout

    def get(self, kinds):
        return json.loads(self.run(f"kubectl get {kinds} -o json"))["items"]

    def install(self, retention):
        name = self.namespace
        self.run(f"kubectl create namespace {name}; kubectl config set-context --current --namespace={name}")
        storage_class = {"provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": True}
        volume = {"storageClassName": name, "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        items = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name}, **storage_class}]
        items += [{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{name}-{host}"}, "spec": volume} for host in range(HOSTS)]
        self.run("kubectl create -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
        policy = {"whenDeleted": retention, "whenScaled": retention}
        values = json.dumps({"tls": {"enabled": True}, "persistence": {"size": "10Gi", "storageClass": name, "retentionPolicy": policy}})
        self.run(f"helm install atoll helm/atoll -f - --set replicaCount={HOSTS}", values)
        self.run("helm upgrade atoll helm/atoll -f -", values)
        assert "replicaCount" not in self.run("helm get values atoll")
        eventually("all claims are bound", lambda: [claim["status"]["phase"] for claim in self.get("pvc")] == ["Bound"] * HOSTS, PATIENCE_S, 1)

    def settled(self):
        """The UIDs of all pods, claims and Jobs, once the StatefulSet has six pods that need no restart."""

        def uids():
            stateful_set, *others = self.get("statefulsets,pods,pvc,jobs")
            assert stateful_set["spec"]["replicas"] == HOSTS
            found = {item["metadata"]["name"]: item["metadata"]["uid"] for item in others if "deletionTimestamp" not in item["metadata"]}
            return stateful_set["status"].get("updatedReplicas") == HOSTS and len(found) == 2 * HOSTS and found

        return eventually("the StatefulSet has its pods and claims", uids, PATIENCE_S, 1)

    def refuses(self, command, reason):
        with pytest.raises(RuntimeError, match=reason):
            self.run(command)


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as environment:
        yield environment


@pytest.fixture(params=HELMS)
def release(environment, request):
    return Release(environment, request.param)


def steps(section):
    return [block.text for block in blocks(ROOT, "helm/atoll/UPGRADING.md") if block.section == section]


def test_larger_volumes_keep_all_pods_and_claims(release):
    # With this policy, a wrong number of hosts would delete claims too.
    release.install("Delete")
    before = release.settled()
    (script,) = steps("Larger volumes")
    release.run(script)
    assert release.settled() == before
    claims = release.get("pvc") + release.get("statefulsets")[0]["spec"]["volumeClaimTemplates"]
    assert {claim["spec"]["resources"]["requests"]["storage"] for claim in claims} == {"200Gi"}


def test_another_storage_class_replaces_one_host_at_a_time(release):
    release.install("Retain")
    before = release.settled()
    change_class, replace_volume = steps("Another storage class")
    release.run(change_class)
    assert release.settled() == before
    for host in range(HOSTS):
        release.run(replace_volume.replace("atoll-0", f"atoll-{host}"))
        after = release.settled()
        assert {name for name in after if after[name] != before[name]} == {f"atoll-{host}", f"data-atoll-{host}"}
        before = after
    assert {claim["spec"]["storageClassName"] for claim in release.get("pvc")} == {"fast"}


def test_stopping_all_pods_keeps_all_claims(release: Release) -> None:
    release.install("Delete")
    before = release.settled()
    release.refuses(f"{UPGRADE} --set peerAuth.enabled=false", "stop all pods first")
    (script,) = steps("Stopping all pods")
    release.run(script.replace("replicaCount=3", f"replicaCount={HOSTS},peerAuth.enabled=false"))
    after = release.settled()
    assert {name for name in after if after[name] != before[name]} == {f"atoll-{host}" for host in range(HOSTS)}


def test_a_missing_stateful_set_is_no_new_cluster(release):
    release.install("Retain")
    before = release.settled()
    release.run("kubectl delete statefulset atoll --cascade=orphan")
    release.refuses(f"{UPGRADE} --set tls.enabled=false", "tls.enabled is not as in the running cluster")
    release.refuses(f"{UPGRADE} --set replicaCount=3", "atoll-5 would be deleted")
    release.run("kubectl delete pod atoll-5")
    release.refuses(UPGRADE, "data-atoll-5 has no pod")
    release.run("helm uninstall atoll; kubectl delete pods --all")
    release.refuses("helm install atoll helm/atoll", "data-atoll-5 has no pod")
    release.run(f"helm install atoll helm/atoll --set replicaCount={HOSTS}")
    after = release.settled()
    assert all(after[name] == uid for name, uid in before.items() if name.startswith("data-"))
