"""Upgrades of a running cluster whose values are left out, as `helm upgrade --set` does: what the hosts cannot change one by one stays, or is
refused."""

import functools

CONFIG = "/api/v1/namespaces/shop/configmaps/atoll-config"
STATEFUL_SET = "/apis/apps/v1/namespaces/shop/statefulsets/atoll"

# What the running cluster was installed with, what the upgrade says, and a word of the refusal, or none.
CASES = [
    ([], [], None),
    ([], ["router.logLevel=debug"], None),
    (["tls.enabled=true"], ["tls.enabled=true"], None),
    (["tls.enabled=true"], [], "tls.enabled"),
    ([], ["tls.enabled=true"], "tls.enabled"),
    ([], ["tls.enabled=true", "tls.optional=true"], None),
    (["tls.enabled=true", "tls.optional=true"], ["tls.enabled=true"], None),
    (["tls.enabled=true"], ["tls.enabled=true", "tls.optional=true"], None),
    (["tls.enabled=true", "tls.optional=true"], [], None),
    (["peerAuth.enabled=false"], [], "peerAuth.enabled"),
    (["ring.partitions=256"], [], "ring.partitions"),
]
# Without a StatefulSet: the ordinals of the pods, the number of claims, what the upgrade says, and a part of its output.
# test_volumes.py has more cases, on a real API server.
ORPHANS = [
    ([0, 10, 2], 11, [], "replicas: 11\n"),
    ([0, 1, 2], 4, [], "data-atoll-3 has no pod"),
    ([0, 1, 2, 3], 4, ["replicaCount=3"], "atoll-3 would be deleted"),
    ([0, 1, 2], 3, ["peerAuth.enabled=false"], "peerAuth.enabled is not as in the running cluster"),
]


def sets(values: list[str]) -> list[str]:
    """The options for these values."""
    return [word for value in values for word in ("--set", value)]


@functools.cache
def config_map(chart, *values: str) -> dict:
    """The ConfigMap of a release that was installed with these values."""
    config = chart.render(*sets(list(values)), release="atoll").one("ConfigMap", "atoll-config")
    config["metadata"]["annotations"] = {"meta.helm.sh/release-name": "atoll", "meta.helm.sh/release-namespace": "shop"}
    return config


def listing(kind: str, names: list[str]) -> dict[str, dict]:
    """The path and the response for a list of objects."""
    items = [{"metadata": {"name": name}} for name in names]
    return {f"/api/v1/namespaces/shop/{kind.lower()}s": {"apiVersion": "v1", "kind": f"{kind}List", "items": items}}


def check(chart, helm: str, server: list[str], objects: dict[str, dict]) -> int:
    """The number of cases. `objects` are those of the cluster that `server` has Helm ask."""
    live = objects[STATEFUL_SET]["spec"]

    def upgrade(values: list[str]):
        return chart.helm(helm, "template", "atoll", chart.path, "-n", "shop", "--kube-version", "1.36", *server, *sets(values))

    for installed, values, refused in CASES:
        objects[CONFIG] = config_map(chart, *installed)
        done = upgrade(values)
        assert (done.returncode == 0) == (refused is None), f"{helm}: {installed}, then {values}: {done.stderr or 'accepted'}"
        assert refused is None or f"{refused} is not as in the running cluster" in done.stderr, done.stderr
        assert refused or f"replicas: {live['replicas']}\n" in done.stdout, f"{helm}: the number of hosts has changed"
    # Once all pods are stopped anything may be changed, but somebody has to say how many hosts there are.
    replicas, live["replicas"] = live["replicas"], 0
    assert upgrade(["tls.enabled=true", "replicaCount=5", "peerAuth.enabled=false"]).returncode == 0
    assert "replicaCount: all pods are stopped" in upgrade([]).stderr
    live["replicas"] = replicas
    stateful_set = objects.pop(STATEFUL_SET)
    objects[CONFIG] = config_map(chart)
    for pods, claims, values, expected in ORPHANS:
        objects |= listing("Pod", ["atoll-other-20", "other-atoll-20", *(f"atoll-{ordinal}" for ordinal in pods)])
        objects |= listing("PersistentVolumeClaim", [f"data-atoll-{ordinal}" for ordinal in range(claims)])
        done = upgrade(values)
        assert expected in done.stdout + done.stderr, f"{helm}: {pods}, {claims}, {values}: {done.stderr or 'accepted'}"
    objects[STATEFUL_SET] = stateful_set
    del objects[CONFIG]
    return len(CASES) + len(ORPHANS) + 2


def first_sync(always) -> None:
    """Argo CD runs the Job of upgrades before there is anything of the release, and during outages."""
    jobs = {job["metadata"]["annotations"]["helm.sh/hook"]: job["spec"]["template"]["spec"] for job in always.of("Job")}
    assert "--absent-ok" in jobs["pre-upgrade"]["containers"][0]["args"], jobs
    assert "--absent-ok" not in jobs["pre-rollback"]["containers"][0]["args"], "where there is a revision there are hosts"
    for pod in jobs.values():
        env = {variable["name"]: variable for variable in pod["containers"][0]["env"]}
        assert env["ATOLL_POD_DOMAIN"]["value"] == "rel-atoll-peers.shop.svc.cluster.local", env
        secrets = [env["ATOLL_API_KEY"]["valueFrom"]["secretKeyRef"], *(volume["secret"] for volume in pod.get("volumes", []))]
        assert pod["serviceAccountName"] == "default" and all(secret["optional"] for secret in secrets), pod
