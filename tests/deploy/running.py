"""Upgrades of a running cluster whose values are left out, as `helm upgrade --set` does: what the hosts cannot change one by one stays, or is
refused."""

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


def sets(values: list[str]) -> list[str]:
    """The options for these values."""
    return [word for value in values for word in ("--set", value)]


def check(chart, helm: str, server: list[str], objects: dict[str, dict]) -> int:
    """The number of cases. `objects` are those of the cluster that `server` has Helm ask."""
    live = objects[STATEFUL_SET]["spec"]

    def upgrade(values: list[str]):
        return chart.helm(helm, "template", "atoll", chart.path, "-n", "shop", "--kube-version", "1.36", *server, *sets(values))

    for installed, values, refused in CASES:
        config = chart.render(*sets(installed), release="atoll").one("ConfigMap", "atoll-config")
        config["metadata"]["annotations"] = {"meta.helm.sh/release-name": "atoll", "meta.helm.sh/release-namespace": "shop"}
        objects[CONFIG] = config
        done = upgrade(values)
        assert (done.returncode == 0) == (refused is None), f"{helm}: {installed}, then {values}: {done.stderr or 'accepted'}"
        assert refused is None or f"{refused} is not as in the running cluster" in done.stderr, done.stderr
        assert refused or f"replicas: {live['replicas']}\n" in done.stdout, f"{helm}: the number of hosts has changed"
    # Once all pods are stopped anything may be changed, but somebody has to say how many hosts there are.
    replicas, live["replicas"] = live["replicas"], 0
    assert upgrade(["tls.enabled=true", "replicaCount=5", "peerAuth.enabled=false"]).returncode == 0
    assert "replicaCount: all pods are stopped" in upgrade([]).stderr
    live["replicas"] = replicas
    del objects[CONFIG]
    return len(CASES) + 2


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
