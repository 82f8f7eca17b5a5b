"""The Helm chart without a cluster: lint, render over a matrix of values, validate, and hold the rendered
objects to the services' sources."""

import base64
import functools
import hashlib
import json
import pathlib
import shutil
import subprocess
import tempfile

import kubernetes_validate
import pytest
import yaml

from tests.deploy import assertions, blocks, instep, running
from tests.deploy.apiserver import ApiServer
from tests.deploy.rendered import INSPECT, Rendered, matches, selectors, spread_selectors
from tests.deploy.services import default_ports
from tests.deploy.sources import FOREIGN_METRICS, SERVICES, Sources, metrics_of
from tests.support.tools import ROOT
from tools import dashboards
from tools import metrics as reference

pytestmark = [pytest.mark.ci, pytest.mark.needs("promtool")]

KUBE_VERSIONS = ["1.30", "1.33", "1.36"]
HELMS = ["helm3", "helm4"]
MONITORING = "monitoring.coreos.com/v1"


class Chart:
    """The chart, rendered by one Helm or the other."""

    def __init__(self, root: pathlib.Path, cache: pathlib.Path):
        self.root, self.cache = root, cache
        self.path = root / "helm/atoll"

    def helm(self, helm: str, *args: object) -> subprocess.CompletedProcess[str]:
        command = [str(self.cache / "bin" / helm), *map(str, args)]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def render(self, *args: object, helm: str = "helm4", kube: str = "1.36", release: str = "rel", path=None) -> Rendered:
        done = self.helm(helm, "template", release, path or self.path, "-n", "shop", "--kube-version", kube, INSPECT, *args)
        if done.returncode:
            raise AssertionError(f"{helm} template {args}: {done.stderr.strip()}")
        return Rendered(done.stdout)

    def values(self) -> list[pathlib.Path]:
        found = sorted((self.path / "ci").glob("*-values.yaml")) + [self.path / "values-dev.yaml"]
        assert len(found) > 5, "where are the values?"
        return found


@pytest.fixture
def chart(cache):
    return Chart(ROOT, cache)


def test_trust_bundle_replaces_the_ca_of_the_secret(chart):
    r = chart.render("--set", "tls.enabled=true,tls.existingSecret=own,tls.trustBundle.configMap=cas,tls.trustBundle.key=all.pem")
    (volume,) = [volume for volume in r.one("StatefulSet")["spec"]["template"]["spec"]["volumes"] if volume["name"] == "tls"]
    secret, bundle = volume["projected"]["sources"]
    assert [item["key"] for item in secret["secret"]["items"]] == ["tls.crt", "tls.key"]
    assert bundle == {"configMap": {"name": "cas", "items": [{"key": "all.pem", "path": "ca.crt"}]}}


def test_lint(chart: Chart) -> None:
    """Lint by both Helms, over all values."""
    for helm in HELMS:
        for values in chart.values():
            done = chart.helm(helm, "lint", "--strict", chart.path, "-f", values)
            if done.returncode or "[WARNING]" in done.stdout:
                raise AssertionError(f"{helm} lint -f {values.name}: {done.stdout}{done.stderr}")
    print(f"{len(HELMS) * len(chart.values())} lints")


@pytest.mark.heavy
def test_matrix(chart: Chart, binary: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both Helms render the same, for each version of Kubernetes; it validates, and every assertion holds."""
    # The validator would parse all definitions of Kubernetes for each object.
    monkeypatch.setattr(kubernetes_validate.utils, "schema_contents", functools.cache(kubernetes_validate.utils.schema_contents))
    sources = Sources(chart.root, binary)
    objects, custom, seen = 0, [], set()
    for values in chart.values():
        args = ["-f", values, "--api-versions", MONITORING]
        for kube in KUBE_VERSIONS:
            three, four = (chart.render(*args, helm=helm, kube=kube) for helm in HELMS)
            if three.stable() != four.stable():
                raise AssertionError(f"{values.name}, {kube}: Helm 3 and 4 differ")
            for o in four.objects:
                objects += 1
                # Most objects are the same for most values.
                case = (kube, json.dumps(o))
                if o["apiVersion"] == MONITORING or case in seen:
                    continue
                seen.add(case)
                try:
                    kubernetes_validate.validate(o, kube, strict=True)
                except Exception as error:
                    raise AssertionError(f"{values.name}, {kube}, {o['kind']}: {error}") from error
        custom += four.custom()
        for check in assertions.ALL:
            try:
                check(four, sources)
            except (AssertionError, LookupError) as error:
                raise AssertionError(f"{values.name}: {check.__name__}: {error}") from error
    assert custom, "no custom resource was rendered"
    command = ["node", str(chart.root / "tests/deploy/crds.mjs"), str(chart.cache / "node/node_modules")]
    done = subprocess.run(command, input="\n".join(custom), capture_output=True, text=True, check=False)
    if done.returncode:
        raise AssertionError(f"custom resources: {done.stdout}{done.stderr}")
    print(f"{objects} objects, {len(custom)} custom resources")


def test_refused(chart: Chart) -> None:
    """Values that must fail do, with a message that says why."""
    cases = sorted((chart.path / "ci/fail").glob("*.yaml"))
    assert len(cases) > 10, "where are the cases?"
    for case in cases:
        first = case.read_text().splitlines()[0]
        assert first.startswith("# expect: "), f"{case.name} does not say what it expects"
        for helm in HELMS:
            done = chart.helm(helm, "template", "rel", chart.path, INSPECT, "-f", case)
            if done.returncode == 0:
                raise AssertionError(f"{helm} accepts {case.name}")
            if first.removeprefix("# expect: ") not in done.stderr:
                raise AssertionError(f"{helm}, {case.name}: expected '{first[10:]}' in: {done.stderr.strip()}")
    print(f"{len(cases)} cases")


def test_defaults(chart: Chart, binary: pathlib.Path) -> None:
    """The defaults are those of the services: ports, version. Monitoring needs its API."""
    sources, r = Sources(chart.root), chart.render()
    for name, (crate, _) in SERVICES.items():
        ports = tuple(p["containerPort"] for p in r.containers()[name]["ports"])
        if ports != default_ports(binary, crate):
            raise AssertionError(f"{name}: ports {ports}, the service has {default_ports(binary, crate)}")
    meta = yaml.safe_load((chart.path / "Chart.yaml").read_text())
    if meta["appVersion"] != sources.version():
        raise AssertionError(f"appVersion {meta['appVersion']}, the workspace has {sources.version()}")
    on = ["--set", "metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true"]
    if chart.render(*on).custom():
        raise AssertionError("custom resources without their API")
    if not r.of("PodDisruptionBudget") or not r.of("NetworkPolicy"):
        raise AssertionError("no budget or policy by default")
    r.one("Secret", "-cluster-secret")
    generated_keys(r)


def test_redis(chart: Chart) -> None:
    """The Redis protocol is off, until one value opens its port everywhere. Lists that are not given are those of the router."""
    assert "redis" not in chart.render().text.lower(), "the Redis protocol is on by default"
    # Releases from before it may use its number.
    chart.render("--set", "ports.router=7702")
    default = {"listen": "0.0.0.0:7702", "distinct_errors": True}
    full = default | {"listen": "0.0.0.0:6379", "databases": ["sessions", "logins"], "relaxed_prefixes": ["", "spring:session:"]}
    cases = [
        (["--set", "redis.enabled=true"], default, "redis://:API_KEY@rel-atoll.shop.svc.cluster.local:7702/0"),
        (["--set", "redis.enabled=true,tls.enabled=true,auth.enabled=false"], default, "rediss://rel-atoll.shop.svc.cluster.local:7702/0"),
        (["--set", "redis.enabled=true", "--set-json", "redis.relaxedPrefixes=[]"], default | {"relaxed_prefixes": []}, ":7702/0"),
        (["--set", "redis.enabled=true,redis.distinctErrors=false"], default | {"distinct_errors": False}, ":7702/0"),
        (["-f", chart.path / "ci/full-values.yaml"], full, "@rel-store.shop.svc.k8s.example.org:6379/0"),
    ]
    for args, wanted, url in cases:
        r, port = chart.render(*args), int(wanted["listen"].split(":")[1])
        assert r.settings()["router.toml"]["redis"] == wanted, (args, r.settings()["router.toml"])
        served = [(p["port"], p["targetPort"], p["appProtocol"]) for o in r.of("Service") for p in o["spec"]["ports"] if p["name"] == "redis"]
        assert assertions.redis_ports(r) == [port] and served == [(port, "redis", "tcp")], (args, served)
        text = chart.helm("helm4", "install", "rel", chart.path, "-n", "shop", "--dry-run=client", INSPECT, *args).stdout.split("\nNOTES:\n")[-1]
        assert f"{url}\n" in text, text
        assert ("distinctErrors is off" in text) != wanted["distinct_errors"], text
    print(f"{len(cases)} renderings")


def test_backup(chart: Chart) -> None:
    """The CronJob takes a time zone, labels, annotations and arguments, and a frequent schedule."""
    spec = chart.render("-f", chart.path / "ci/insecure-values.yaml").one("CronJob")["spec"]
    pod = spec["jobTemplate"]["spec"]["template"]
    assert spec["timeZone"] == "Europe/Paris"
    assert pod["metadata"]["labels"].items() >= {"azure.workload.identity/use": "true", "app.kubernetes.io/component": "backup"}.items()
    assert pod["metadata"]["annotations"]["sidecar.istio.io/inject"] == "false"
    assert pod["spec"]["containers"][0]["args"][-1] == "--renew-within=7"
    assert spec["schedule"] == "0 3 * * *"
    spec = chart.render("-f", chart.path / "ci/insecure-values.yaml", "--set", "backup.everyMinutes=5").one("CronJob")["spec"]
    assert (spec["schedule"], spec["concurrencyPolicy"]) == ("*/5 * * * *", "Forbid")
    assert {"--renew-within-days=12", "--thin-after-days=2"} <= set(spec["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["args"])


def test_replacement(chart: Chart) -> None:
    """Empty pods replace their former selves and ask all pods before they create a cluster, unless the values say otherwise."""
    def agent(*args: str) -> dict:
        return chart.render(*args).settings()["membership.toml"]

    default = agent()
    assert default["join"]["replace"]
    assert default["seed_dns"] == "rel-atoll-peers.shop.svc.cluster.local:7720"
    assert not agent("--set", "membership.autoJoin=false").keys() & {"join", "seed_dns"}
    assert agent("--set", "membership.autoReplace=false")["join"].keys() == {"auto", "founders"}
    assert agent("--set", "membershipSvc.config.seed_dns=own:7720") == default | {"seed_dns": "own:7720"}
    r = chart.render("--set", "membership.bootstrap=false,updateStrategy.partition=2")
    assert r.settings()["membership.toml"]["join"] == {"auto": True, "replace": True}
    assert r.workload()["spec"]["updateStrategy"]["rollingUpdate"] == {"partition": 2}
    assert r.of("PodDisruptionBudget")[0]["spec"]["unhealthyPodEvictionPolicy"] == "IfHealthyBudget"


def test_regions(chart: Chart) -> None:
    """Workers get the way to each region, and may take it. Its Secret is mounted where their settings say, and in no other container."""
    given = {"us": {"routers": ["https://atoll.us.example:7700"], "existingSecret": "link-us"}, "lab": {"routers": ["http://lab"]}}
    r, folder = chart.render("--set-json", f"regions={json.dumps(given)}"), "/etc/atoll/regions/us"
    secure = {"routers": given["us"]["routers"], "key_file": f"{folder}/api-key", "ca_file": f"{folder}/ca.crt"}
    assert r.settings()["anti-entropy.toml"]["regions"] == {"us": secure, "lab": given["lab"]}, r.settings()["anti-entropy.toml"]
    (pod,) = (o["spec"]["template"]["spec"] for o in r.of("StatefulSet"))
    (volume,) = (v["name"] for v in pod["volumes"] if v.get("secret", {}).get("secretName") == "link-us")
    containers = pod["containers"] + pod["initContainers"]
    mounts = [(c["name"], m["mountPath"]) for c in containers for m in c["volumeMounts"] if m["name"] == volume]
    assert mounts == [("anti-entropy-worker", folder)], mounts
    (policy,) = r.of("NetworkPolicy")
    assert policy["spec"]["egress"][-2:] == [{"ports": [{"port": port, "protocol": "TCP"}]} for port in (80, 7700)], policy["spec"]["egress"]
    link = {"enabled": True, "sourceRanges": ["192.0.2.0/24"], "remotePorts": [8443]}
    r = chart.render("--set-json", f"regionLink={json.dumps(link)}", "--set", "redis.enabled=true,tls.enabled=true,tls.extraNames={eu.example,192.0.2.1}")
    assert [port["targetPort"] for port in r.one("Service", "-regions")["spec"]["ports"]] == ["http"]
    (policy,) = r.of("NetworkPolicy")
    assert {"ports": [{"port": 7700, "protocol": "TCP"}], "from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]} in policy["spec"]["ingress"]
    assert {"ports": [{"port": 8443, "protocol": "TCP"}]} in policy["spec"]["egress"]
    certificate = base64.b64decode(r.one("Secret", "-tls")["data"]["tls.crt"])
    assert b"DNS:eu.example, IP Address:192.0.2.1" in subprocess.check_output(["openssl", "x509", "-noout", "-text"], input=certificate)
    print(f"{len(given)} regions")


def test_mesh(chart: Chart) -> None:
    """The values of the README add their rules to the policy, and change no other."""
    page = "helm/atoll/README.md"
    (text,) = [block.text for block in blocks.blocks(chart.root, page) if block.find({(page, "yaml networkPolicy"): True})]
    given = yaml.safe_load(text)["networkPolicy"]
    (before,), (after,) = (chart.render(*args).of("NetworkPolicy") for args in ([], ["--set-json", f"networkPolicy={json.dumps(given)}"]))
    for rules, extra in (("ingress", "extraIngress"), ("egress", "extraEgress")):
        assert after["spec"][rules] == before["spec"][rules] + given[extra], after["spec"][rules]


def generated_keys(r: Rendered) -> None:
    """The generated file of API keys has the generated key of the administrator, in the form of one."""
    data = {name: base64.b64decode(value) for name, value in r.one("Secret", "rel-atoll-auth")["data"].items()}
    text = data["admin-key"].decode()
    secret = text.removeprefix("atoll_admin_")
    if len(secret) != 43 or len(base64.urlsafe_b64decode(secret + "=")) != 32:
        raise AssertionError(f"{text} is not an API key")
    (key,) = json.loads(data["keys.json"])["keys"]
    if key["versions"][0]["sha256"] != hashlib.sha256(text.encode()).hexdigest():
        raise AssertionError("the file of keys does not have the administrator's")
    peers = base64.b64decode(r.one("Secret", "rel-atoll-peer-auth")["data"]["peer-keys"])
    if len(peers) < 32:
        raise AssertionError("the key of the peers is too short")


def test_restarts(chart: Chart) -> None:
    """Scaling and a new chart restart nobody; a changed setting restarts everybody."""
    template = lambda *args, path=None: chart.render(*args, path=path).pod()
    before = template()
    if template("--set", "replicaCount=5") != before:
        raise AssertionError("scaling changes the pods")
    with tempfile.TemporaryDirectory() as folder:
        copy = pathlib.Path(shutil.copytree(chart.path, pathlib.Path(folder) / "atoll"))
        text = (copy / "Chart.yaml").read_text()
        (copy / "Chart.yaml").write_text(text.replace("\nversion: ", "\nversion: 9"))
        if template(path=copy) != before:
            raise AssertionError("a new version of the chart changes the pods")
    for change in ["storage.config.store.cache_bytes=99999999", "router.logLevel=debug", "membership.autoJoin=false"]:
        if template("--set", change)["metadata"]["annotations"] == before["metadata"]["annotations"]:
            raise AssertionError(f"{change} does not restart the pods")


@pytest.mark.parametrize(("change", "mib"), [
    ("replicaCount=3", 128),
    ("storage.resources.limits.memory=768Mi", 64),
    ("storage.resources.limits.memory=8Gi", 128),
    ("storage.config.store.cache_bytes=99999999", 0),
    ("storage.config.store.memtable_bytes=9437184", 9),
    ("storage.extraEnv[0].name=ATOLL_STORE__CACHE_BYTES", 0),
])
def test_memtable(chart: Chart, change: str, mib: int) -> None:
    """The memtable follows the memory limit, unless the user has chosen a size."""
    store = chart.render("--set", change).settings()["storage.toml"]["store"]
    assert store.get("memtable_bytes", 0) == mib * 2**20


def test_releases(chart: Chart) -> None:
    """Of two releases in one namespace, neither selects a pod of the other, and no name is taken twice."""
    one, two = chart.render(release="one"), chart.render(release="two")
    for a, b in [(one, two), (two, one)]:
        foreign = [b.pod()["metadata"]["labels"], *(pod["metadata"]["labels"] for _, pod in b.helper_pods())]
        found = list(selectors(a).values()) + spread_selectors(a)
        if any(matches(selector, labels) for selector in found for labels in foreign):
            raise AssertionError("a release selects pods of another")
    names = [{(o["kind"], o["metadata"]["name"]) for o in r.objects} for r in (one, two)]
    if names[0] & names[1]:
        raise AssertionError(f"names taken twice: {names[0] & names[1]}")
    long = chart.render(release="r" * 53).objects
    if any(len(o["metadata"]["name"]) > 63 for o in long):
        raise AssertionError("a long release name makes a name of more than 63 characters")


@pytest.mark.heavy
def test_lookups(chart: Chart) -> None:
    """Against a live cluster: the secret stays, and only a scale-down renders the Job, for the right pods."""
    owned = {"namespace": "shop", "labels": {"app.kubernetes.io/managed-by": "Helm"},
             "annotations": {"meta.helm.sh/release-name": "atoll", "meta.helm.sh/release-namespace": "shop"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "atoll-cluster-secret", **owned},
              "data": {"cluster-secret": base64.b64encode(b"kept").decode()}}
    live = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "atoll", **owned},
            "spec": {"replicas": 5}}
    auth = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "atoll-auth", **owned},
            "data": {name: base64.b64encode(b"kept").decode() for name in ("admin-key", "keys.json")}}
    peers = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "atoll-peer-auth", **owned},
             "data": {"peer-keys": base64.b64encode(b"kept").decode()}}
    secrets = {s["metadata"]["name"]: s for s in (secret, auth, peers)}
    objects = {**{f"/api/v1/namespaces/shop/secrets/{name}": s for name, s in secrets.items()},
               "/apis/apps/v1/namespaces/shop/statefulsets/atoll": live}
    cases = [(3, ["atoll-3", "atoll-4"]), (4, ["atoll-4"]), (5, None), (6, None)]
    with ApiServer(objects) as api:
        server = api.helm_options()
        for helm in HELMS:
            for replicas, removed in cases:
                r = chart.render(*server, "--set", f"replicaCount={replicas}", helm=helm, release="atoll")
                jobs = [j for j in r.of("Job") if j["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"]
                named = [j["spec"]["template"]["spec"]["containers"][0]["args"][5:] for j in jobs]
                if named != ([removed] if removed else []):
                    raise AssertionError(f"{helm}, 5 to {replicas}: the Job removes {named}")
                if {s["metadata"]["name"]: s["data"] for s in r.of("Secret")} != {n: s["data"] for n, s in secrets.items()}:
                    raise AssertionError(f"{helm}: a secret of the cluster is replaced")
            upgrades = running.check(chart, helm, server, objects)
            certificates(lambda helm=helm: chart.render(*server, "--set", "tls.enabled=true", helm=helm, release="atoll"), objects)
    drawn = [chart.render().of("Secret") for _ in range(2)]
    for one, two in zip(*drawn, strict=True):
        if set(one["data"].values()) & set(two["data"].values()):
            raise AssertionError("a generated secret is always the same")
    running.first_sync(chart.render("--set", "membership.decommissionOnScaleDown.detect=always"))
    print(f"{(len(cases) + upgrades) * len(HELMS)} renderings")


def certificates(render, objects: dict[str, dict]) -> None:
    """The generated certificate is for all names of the hosts, is kept, and is renewed by the same CA when its time has come."""
    path = "/api/v1/namespaces/shop/secrets/atoll-tls"
    objects.pop(path, None)
    made = render().one("Secret", "-tls")
    shown = subprocess.run(["openssl", "x509", "-noout", "-ext", "subjectAltName,extendedKeyUsage"], capture_output=True, text=True,
                           input=base64.b64decode(made["data"]["tls.crt"]).decode(), check=False).stdout
    domain = "atoll-peers.shop.svc.cluster.local"
    for wanted in (f"DNS:{domain},", f"DNS:*.{domain},", "DNS:atoll.shop.svc.cluster.local,", "TLS Web Server", "TLS Web Client"):
        if wanted not in shown:
            raise AssertionError(f"no {wanted} in the certificate: {shown}")
    made["metadata"]["annotations"] |= {"meta.helm.sh/release-name": "atoll", "meta.helm.sh/release-namespace": "shop"}
    objects[path] = made
    if render().one("Secret", "-tls")["data"] != made["data"]:
        raise AssertionError("a good certificate is replaced")
    made["metadata"]["annotations"]["atoll/renew-after"] = "1"
    renewed = render().one("Secret", "-tls")["data"]
    if renewed["ca.crt"] != made["data"]["ca.crt"] or renewed["tls.crt"] == made["data"]["tls.crt"]:
        raise AssertionError("an old certificate is not renewed, or with its CA")


def test_notes(chart: Chart) -> None:
    """What a user reads after the installation is about this release, and warns where it must."""
    warned = set()
    for values in chart.values():
        done = chart.helm("helm4", "install", "rel", chart.path, "-n", "shop", "--dry-run=client", INSPECT, "-f", values)
        text = done.stdout.split("\nNOTES:\n")[-1]
        r = chart.render("-f", values)
        service = r.one("Service", r.workload()["metadata"]["name"])
        encrypted = assertions.scheme(r) == "https"
        url = f"http{'s' * encrypted}://{service['metadata']['name']}.shop.svc."
        if done.returncode or url not in text or f":{service['spec']['ports'][0]['port']}\n" not in text:
            raise AssertionError(f"{values.name}: {done.stderr or text}")
        if "volumeClaimTemplates" not in r.workload()["spec"]:
            warned.add("persistence is off" in text)
        warned.add(("WARNING: tls is o" in text) != encrypted)
        off = lambda name, values=values: (yaml.safe_load(values.read_text()) or {}).get(name, {}).get("enabled") is False
        warned.add(("auth is off" in text) == off("auth"))
        # With certificates hosts are known even so.
        warned.add(("peerAuth is off" in text) == (off("peerAuth") and not encrypted))
    if warned != {True}:
        raise AssertionError("a warning is missing")
    print(f"{len(chart.values())} texts")


def test_schema(chart: Chart) -> None:
    """Every value has a place in the schema, and the table in the README is the one that the comments give."""
    document = json.loads((chart.path / "values.schema.json").read_text())

    def place(values: dict, node: dict, path: str) -> int:
        count = 0
        for key, value in values.items():
            while "$ref" in node:
                node = document["definitions"][node["$ref"].rsplit("/", 1)[1]]
            inner = node.get("properties", {}).get(key)
            if inner is None and "properties" in node:
                raise AssertionError(f"{path}{key} is not in the schema")
            count += 1 + (place(value, inner, f"{path}{key}.") if isinstance(value, dict) and inner else 0)
        return count

    count = place(yaml.safe_load((chart.path / "values.yaml").read_text()), document, "")
    with tempfile.TemporaryDirectory() as folder:
        copy = pathlib.Path(shutil.copy(chart.path / "README.md", folder))
        tool = chart.cache / "node/node_modules/.bin/readme-generator"
        done = subprocess.run([tool, "-v", chart.path / "values.yaml", "-r", copy], capture_output=True, text=True, check=False)
        if done.returncode:
            raise AssertionError(f"readme-generator: {done.stdout}{done.stderr}")
        if copy.read_text() != (chart.path / "README.md").read_text():
            raise AssertionError("helm/atoll/README.md is out of date: just generate readme")
    print(f"{count} values")


def test_queries(chart: Chart) -> None:
    """Rules are valid and have tests; every metric that rules and dashboards name is registered somewhere."""
    here, rules = chart.root / "tests/deploy", chart.path / "rules/atoll.rules.yaml"
    files = [here / "rules_test.yaml", here / "rules_slow_test.yaml"]
    subprocess.run(["promtool", "check", "rules", rules], check=True)
    conditions = rules_of(chart)
    cases = [case for file in files for test in yaml.safe_load(file.read_text())["tests"] for case in test["alert_rule_test"]]
    fired = {key_of(case["alertname"], alert["exp_labels"]) for case in cases for alert in case["exp_alerts"]}
    assert fired == set(conditions), f"conditions that no test lets fire, or that have no rule: {fired ^ set(conditions)}"
    in_step = instep.check(chart.root, list(conditions.values()), {case["alertname"] for case in cases})
    expressions = [(f"alert {key}", rule["expr"]) for key, rule in conditions.items()]
    for path in sorted((chart.path / "dashboards").glob("*.json")):
        panels = json.loads(path.read_text())["panels"]
        found = [(f"{path.name}, {p['title']}", t["expr"]) for p in panels for t in p.get("targets", [])]
        assert found, f"{path.name} asks nothing"
        ids = [p["id"] for p in panels]
        assert len(ids) == len(set(ids)), f"{path.name}: panels share an id"
        expressions += found
    known = reference.listed(chart.root) | FOREIGN_METRICS
    for where, expression in expressions:
        names = metrics_of(expression)
        if not names or names - known:
            raise AssertionError(f"{where}: no such metric: {names - known or expression}")
    print(f"{len(conditions)} conditions, {len(expressions)} queries, {in_step}")


def test_panels(chart: Chart) -> None:
    """The dashboards are those that are described, valid for Grafana, evenly laid out, and say what each panel shows."""
    folder = chart.path / "dashboards"
    wanted, found = dashboards.files(chart.root), {path.name: path.read_text() for path in folder.glob("*.json")}
    if wanted != found:
        raise AssertionError("helm/atoll/dashboards is out of date: just generate dashboards")
    command = ["node", chart.root / "tests/deploy/grafana.mjs", chart.cache / "node/node_modules", *sorted(folder.glob("*.json"))]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise AssertionError(f"Grafana's types: {(done.stdout + done.stderr)[:2000]}")
    alerts = {rule["alert"] for rule in rules_of(chart).values()}
    count, uids = 0, set()
    for name, text in found.items():
        document = json.loads(text)
        uids.add(document["uid"])
        lines = {}
        for panel in document["panels"]:
            place = panel["gridPos"]
            lines.setdefault(place["y"], []).append((place["x"], place["w"], place["h"]))
            if panel["type"] == "row":
                continue
            count += 1
            where = f"{name}, {panel['title']}"
            assert panel["description"] and panel["fieldConfig"]["defaults"]["unit"], f"{where}: no description or unit"
            linked = {link["title"].removeprefix("Runbook: ") for link in panel["links"]}
            assert linked <= alerts, f"{where}: links to no alert: {linked - alerts}"
        bottom = 0
        for y, places in sorted(lines.items()):
            assert y == bottom, f"{name}: a gap or an overlap at line {y}"
            assert sum(w for _, w, _ in places) == 24 and len({(w, h) for _, w, h in places}) == 1, f"{name}: line {y} is uneven"
            bottom = y + places[0][2]
    assert len(uids) == len(found), "dashboards share a uid"
    print(f"{len(found)} dashboards, {count} panels")


def key_of(alert: str, labels: dict[str, str]) -> str:
    """The name of a rule in `metrics.prometheusRule.disabled`."""
    return f"{alert}/{labels['condition']}" if "condition" in labels else alert


def rules_of(chart: Chart) -> dict[str, dict]:
    """Every rule by its key."""
    document = yaml.safe_load((chart.path / "rules/atoll.rules.yaml").read_text())
    rules = [rule for group in document["groups"] for rule in group["rules"]]
    by_key = {key_of(rule["alert"], rule["labels"]): rule for rule in rules}
    assert len(by_key) == len(rules), "rules of one alert need different conditions"
    return by_key


def test_dockerfile(chart: Chart) -> None:
    """hadolint."""
    done = subprocess.run(["hadolint", chart.root / "docker/Dockerfile"], capture_output=True, text=True, check=False)
    if done.returncode:
        raise AssertionError(done.stdout + done.stderr)
