"""The chart's recipes that delete something, on a real control plane, in a shell that goes on after a failed command."""

import json

import pytest

from tests.deploy.chart_tools import HELMS
from tests.deploy.control_plane import control_plane
from tests.deploy.test_volumes import Release, steps

pytestmark = pytest.mark.volumes

LENIENT = "set +euo pipefail\n"


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as environment:
        yield environment


@pytest.fixture
def release(environment):
    release = Release(environment, max(HELMS))
    release.install("Retain")
    return release


def test_the_size_stays_if_the_volumes_cannot_grow(release):
    release.run(f"""kubectl patch storageclass {release.namespace} -p '{{"allowVolumeExpansion":false}}'""")
    (script,) = steps("Larger volumes")
    release.refuses(LENIENT + script, "forbidden")
    (template,) = release.get("statefulsets")[0]["spec"]["volumeClaimTemplates"]
    assert template["spec"]["resources"]["requests"]["storage"] == "10Gi"


def test_a_reinstallation_deletes_only_the_claims_of_the_hosts(release):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "backups", "labels": {"app.kubernetes.io/instance": "atoll"}}
    release.run("kubectl create -f -", json.dumps({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}))
    before = {claim["metadata"]["uid"] for claim in release.get("pvc")}
    (script,) = steps("Unbound PVCs")
    release.run(LENIENT + script.replace("NAME", "fast"))
    assert [claim["metadata"]["name"] for claim in release.get("pvc") if claim["metadata"]["uid"] in before] == ["backups"]
    assert release.get("statefulsets")[0]["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"
