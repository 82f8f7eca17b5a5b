"""Operations of test_kubernetes.py in which pods lose their volumes."""

import json
import re
import subprocess
import time

from tests.deploy.cluster import ask
from tests.deploy.kubernetes import HOSTS, MORE, RELEASE, Release, run
from tests.support.harness import until

# Longer than an empty pod needs to become ready, or to create a cluster.
WATCH_S = 45


def pod(release: Release, name: str) -> dict | None:
    return next((pod for pod in release.pods() if pod["metadata"]["name"] == name), None)


def ready(release: Release) -> set[str]:
    pods = [pod for pod in release.pods() if "deletionTimestamp" not in pod["metadata"]]
    conditions = [(pod, condition) for pod in pods for condition in pod["status"].get("conditions", [])]
    return {pod["metadata"]["name"] for pod, c in conditions if (c["type"], c["status"]) == ("Ready", "True")}


def is_running(release: Release, name: str) -> bool:
    states = (pod(release, name) or {}).get("status", {}).get("containerStatuses", [])
    return bool(states) and all(state.get("started") for state in states)


def wipe(release: Release, *names: str) -> None:
    """Returns when the pods run again, with empty volumes."""
    release.kubectl("delete", "pvc", *[f"data-{name}" for name in names], "--wait=false")
    release.kubectl("delete", "pod", *names)
    until("the pods run again", 300, lambda: all(is_running(release, name) for name in names))


def wait_ready(release: Release, name: str) -> None:
    until(f"{name} is ready", 900, lambda: name in ready(release))


def is_evictable(release: Release, name: str) -> bool:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}, "deleteOptions": {"dryRun": ["All"]}}
    path = f"/api/v1/namespaces/{release.namespace}/pods/{name}/eviction"
    done = subprocess.run(["kubectl", "create", "--raw", path, "-f", "-"], input=json.dumps(eviction), capture_output=True, text=True, check=False)
    assert done.returncode == 0 or "disruption budget" in done.stderr, done.stderr
    return done.returncode == 0


def lost_volumes(release: Release) -> None:
    """Every pod loses its volume, as soon as the one before it is ready. Nobody runs `atoll`."""
    for name in (f"{RELEASE}-{ordinal}" for ordinal in range(len(release.pods()))):
        begun = time.monotonic()
        wipe(release, name)
        wait_ready(release, name)
        print(f"             {name} was ready after {time.monotonic() - begun:.0f} s", flush=True)


def grown_and_lost(release: Release) -> None:
    """The same at once after a scale-out, while hints for former owners are left."""
    run("helm", "upgrade", RELEASE, release.chart, "-n", release.namespace, "--reset-then-reuse-values", "--set", f"replicaCount={MORE}")
    until("all pods are ready", 900, lambda: len(ready(release)) == MORE)
    lost_volumes(release)


def held_rebuild(release: Release) -> None:
    """While a rebuild is paused, its pod is unready and no other pod can be evicted."""
    name, others = f"{RELEASE}-{HOSTS - 1}", [f"{RELEASE}-{ordinal}" for ordinal in range(HOSTS - 1)]
    node = lambda: next(m["node"] for m in json.loads(release.atoll("status", "--json"))["members"] if (m["name"], m["status"]) == (name, "member"))
    old = node()
    wipe(release, name)
    until("the pod has replaced its former self", 120, lambda: node() != old)
    until("the workers are paused", 30, lambda: release.succeeds("anti-entropy", "pause"))
    end = time.monotonic() + WATCH_S
    while time.monotonic() < end:
        assert name not in ready(release) and not any(is_evictable(release, other) for other in others)
        time.sleep(2)
    release.atoll("anti-entropy", "resume")
    wait_ready(release, name)
    until("pods can be evicted again", 60, lambda: is_evictable(release, others[0]))


def old_volume(release: Release) -> None:
    """The volume of a replaced host returns. Its pod is unready until it is deleted, and then rebuilds."""
    name = f"{RELEASE}-{HOSTS - 1}"
    claim = json.loads(release.kubectl("get", "pvc", f"data-{name}", "-o", "json"))
    volume = claim["spec"]["volumeName"]
    policy = run("kubectl", "get", "pv", volume, "-o", "jsonpath={.spec.persistentVolumeReclaimPolicy}")
    patch = lambda **spec: run("kubectl", "patch", "pv", volume, "-p", json.dumps({"spec": spec}))
    patch(persistentVolumeReclaimPolicy="Retain")
    wipe(release, name)
    wait_ready(release, name)
    # The next claim of this name gets the old volume.
    patch(claimRef={"namespace": release.namespace, "name": f"data-{name}", "uid": None, "resourceVersion": None})
    wipe(release, name)
    assert release.kubectl("get", "pvc", f"data-{name}", "-o", "jsonpath={.spec.volumeName}") == volume
    patch(persistentVolumeReclaimPolicy=policy)
    end = time.monotonic() + WATCH_S
    while time.monotonic() < end:
        assert name not in ready(release), "the pod of a removed node is ready"
        time.sleep(1)
    release.kubectl("delete", "pod", name)
    wait_ready(release, name)
    release.settled()


def founders_lost(release: Release) -> None:
    """The first three pods of five lose their volumes together. They create no second cluster, and the command of UPGRADING.md
    recovers what the other two have."""
    release.upgrade(f"replicaCount={MORE}")
    door, node, keys = release.door(), next(iter(release.nodes)), [f"/v1/kv/founders/{number}" for number in range(300)]
    assert all(ask(node, "PUT", f"{key}?w=3&timeout_ms=20000", key.encode(), 30, door).status == 204 for key in keys)
    lost = [f"{RELEASE}-{ordinal}" for ordinal in range(HOSTS)]
    placed = lambda key: ask(node, "GET", f"/v1/ring/preference?bucket=founders&key={key.rsplit('/', 1)[1]}", door=door).json()["list"][:HOSTS]
    survives = [key for key in keys if any(entry["name"] not in lost for entry in placed(key))]
    wipe(release, *lost)
    end = time.monotonic() + WATCH_S
    while time.monotonic() < end:
        assert not ready(release) & set(lost), "an empty pod is ready"
        statuses = {ask(node, "GET", key, timeout=30, door=door).status for key in keys}
        assert statuses <= {200, 503}, statuses
    page = (release.chart / "UPGRADING.md").read_text()
    command = re.search(r"`atoll (replace atoll-0 atoll-1 atoll-2 [^`]*)`", page)[1]
    release.atoll(*command.split(), "--yes", pod=HOSTS)
    release.settled()
    missing = [key for key in survives if ask(node, "GET", key, timeout=30, door=door).body != key.encode()]
    assert survives and not missing, missing
    print(f"             {len(survives)} of {len(keys)} keys had a surviving replica, and were recovered", flush=True)
    release.upgrade(f"replicaCount={HOSTS}")
