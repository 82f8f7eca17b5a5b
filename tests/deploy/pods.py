"""The pods of the chart with its default values, run by an engine of our own as a kubelet runs them: each container with the
command, variables, mounted files, rights and memory that the rendered objects say, in their order, behind the probes."""

import base64
import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import time

from tests.deploy.apiserver import ApiServer
from tests.deploy.cluster import READ_S
from tests.deploy.lab import run
from tests.deploy.rendered import INSPECT, Rendered
from tests.support.harness import until
from tests.support.http import Response, request

RELEASE, NAMESPACE, NETWORK = "atoll", "shop", "pods"
ZONES = ["zone-a", "zone-b", "zone-c"]
# A new pod is ready once it has its partitions.
READY_S = 600
UNITS = {"": 1, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


class Pods:
    """The namespace of one release."""

    def __init__(self, lab):
        self.lab, self.folder = lab, lab.engine.folder / "pods"
        self.secrets: dict[str, dict] = {}
        self.addresses: dict[str, str] = {}

    def render(self, *args: object) -> Rendered:
        """The release; its secrets stay what they were at first, as Helm finds them in a cluster."""
        chart = self.lab.root / "helm/atoll"
        r = Rendered(run(self.lab.cache / "bin/helm4", "template", RELEASE, chart, "-n", NAMESPACE, INSPECT, *args))
        for secret in r.of("Secret"):
            secret["data"] = self.secrets.setdefault(secret["metadata"]["name"], secret["data"])
        return r

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(self.secrets[name][key]).decode()

    def folder_of(self, r: Rendered, pod: str, volume: str) -> pathlib.Path:
        """A volume as the kubelet makes it for a pod with an `fsGroup`: everything is root's, and the group's to read, or to write."""
        spec = r.pod()["spec"]
        group = spec["securityContext"]["fsGroup"]
        source = next((v for v in spec["volumes"] if v["name"] == volume), None)
        # A claim outlives its pod.
        path = self.folder / (f"{pod}/{volume}" if source else f"claims/{volume}-{pod}")
        if path.exists():
            return path
        path.mkdir(parents=True)
        if not source or "emptyDir" in source:
            os.chown(path, 0, group)
            path.chmod(0o2777 if source else 0o2775)
            return path
        inner = path / "..2026_01_01"
        inner.mkdir()
        for name, content, mode in self.files(r, source):
            (inner / name).write_bytes(content)
            os.chown(inner / name, 0, group)
            (inner / name).chmod(mode | 0o440)
            (path / name).symlink_to(f"..data/{name}")
        (path / "..data").symlink_to(inner.name)
        return path

    def files(self, r: Rendered, source: dict) -> list[tuple[str, bytes, int]]:
        """Name, content and mode of what a ConfigMap or a Secret puts into a volume."""
        if "projected" in source:
            # There is no Kubernetes API here, and pods must become ready without it.
            return []
        if "configMap" in source:
            data = r.one("ConfigMap", source["configMap"]["name"])["data"]
            return [(name, text.encode(), 0o644) for name, text in data.items()]
        secret = source["secret"]
        data = self.secrets[secret["secretName"]]
        return [(i["path"], base64.b64decode(data[i["key"]]), secret["defaultMode"]) for i in secret["items"]]

    def options(self, spec: dict, container: dict, fields: dict[str, str]) -> tuple[list[object], list[str]]:
        """What every container gets of the engine, and its command."""
        env: dict[str, str] = {}
        expand = lambda text: re.sub(r"\$\((\w+)\)", lambda m: env.get(m[1], m[0]), text)
        for variable in container.get("env", []):
            source = variable.get("valueFrom", {})
            if "fieldRef" in source:
                env[variable["name"]] = fields.get(source["fieldRef"]["fieldPath"], "")
            elif "secretKeyRef" in source:
                env[variable["name"]] = self.secret(source["secretKeyRef"]["name"], source["secretKeyRef"]["key"])
            else:
                env[variable["name"]] = expand(variable["value"])
        context, own = spec["securityContext"], container["securityContext"]
        assert own["readOnlyRootFilesystem"] and not own["allowPrivilegeEscalation"] and own["capabilities"]["drop"] == ["ALL"]
        number, unit = re.fullmatch(r"(\d+)(\D*)", container["resources"]["limits"]["memory"]).groups()
        memory = int(number) * UNITS[unit]
        options = ["--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges", f"--memory={memory}", f"--memory-swap={memory}",
                   f"--user={context['runAsUser']}:{context['runAsGroup']}", f"--group-add={context['fsGroup']}", "--no-healthcheck"]
        options += [arg for name, value in env.items() for arg in ("-e", f"{name}={value}")]
        command = [*container["command"], *map(expand, container["args"])]
        return options, [container["image"], *command]

    def mounts(self, r: Rendered, pod: str, container: dict) -> list[str]:
        found = []
        for mount in container["volumeMounts"]:
            path = self.folder_of(r, pod, mount["name"])
            if "subPath" in mount:
                volume, path = path, path / mount["subPath"]
                if not path.exists():
                    path.mkdir()
                    path.chmod(volume.stat().st_mode & 0o7777)
            found += ["-v", f"{path}:{mount['mountPath']}{':ro' * mount.get('readOnly', False)}"]
        return found

    def start(self, r: Rendered, pod: str) -> None:
        """One pod, until all of its processes have started."""
        domain = f"{r.workload()['spec']['serviceName']}.{NAMESPACE}.svc.cluster.local"
        names = [f"{pod}.{domain}", domain, f"{RELEASE}.{NAMESPACE}.svc.cluster.local"]
        spec = r.pod()["spec"]
        image = spec["containers"][0]["image"]
        aliases = [arg for name in names for arg in ("--network-alias", name)]
        self.lab.docker("run", "-d", "--name", pod, "--hostname", pod, "--network", NETWORK, *aliases, "--no-healthcheck", image, "atoll", "idle")
        (about,) = json.loads(self.lab.docker("inspect", pod))
        self.addresses[pod] = about["NetworkSettings"]["Networks"][NETWORK]["IPAddress"]
        # What a Service does with the port that it has for clients.
        (port,) = next(o["spec"]["ports"] for o in r.of("Service") if o["spec"].get("clusterIP") != "None")
        target = next(p["containerPort"] for c in r.containers().values() for p in c["ports"] if p["name"] == port["targetPort"])
        run("nsenter", "-t", about["State"]["Pid"], "-n", "iptables", "-t", "nat", "-A", "PREROUTING", "-p", "tcp",
            "--dport", port["port"], "-j", "REDIRECT", "--to-ports", target)
        zone = ZONES[int(pod.rsplit("-", 1)[1]) % len(ZONES)]
        fields = {"metadata.name": pod, "spec.nodeName": f"node-of-{pod}", "metadata.labels['topology.kubernetes.io/zone']": zone}
        for container in spec["initContainers"]:
            self.launch(r, pod, container, fields)
        for container in spec["containers"]:
            self.launch(r, pod, container, fields, wait=False)
        for container in spec["containers"]:
            self.started(pod, container)

    def launch(self, r: Rendered, pod: str, container: dict, fields: dict[str, str], wait: bool = True) -> None:
        """Starts a container; what prepares the others ends, the others answer their startup probe."""
        options, command = self.options(r.pod()["spec"], container, fields)
        options += [f"--network=container:{pod}", f"--name={pod}.{container['name']}", *self.mounts(r, pod, container)]
        if "ports" not in container:
            print(f"     {pod}, {container['name']}: {self.lab.docker('run', *options, *command).strip() or 'nothing to do'}", flush=True)
            return
        self.lab.docker("run", "-d", *options, *command)
        if wait:
            self.started(pod, container)

    def started(self, pod: str, container: dict) -> None:
        probe = container["startupProbe"]
        until(f"{pod}, {container['name']}: started", probe["periodSeconds"] * probe["failureThreshold"],
              lambda: self.probe(pod, container, "startupProbe"))

    def probe(self, pod: str, container: dict, kind: str) -> bool | str:
        """Asks as the kubelet does. A process that has ended would be started again there; here it is a finding."""
        name = f"{pod}.{container['name']}"
        if self.lab.docker("inspect", "-f", "{{.State.Running}}", name).strip() != "true":
            raise AssertionError(f"{name} has ended: {self.lab.docker('logs', '--tail', '5', name)}")
        get = container[kind]["httpGet"]
        port = next(p["containerPort"] for p in container["ports"] if p["name"] == get["port"])
        answer = request("GET", f"http://{self.addresses[pod]}:{port}{get['path']}", timeout=container[kind]["timeoutSeconds"])
        return answer.status == 200 or answer.text

    def start_all(self, r: Rendered, pods: list[str]) -> None:
        """As `podManagementPolicy: Parallel` does, until they are ready."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda pod: self.start(r, pod), pods))
        self.wait_until_ready(r, pods)

    def wait_until_ready(self, r: Rendered, pods: list[str]) -> None:
        for pod in pods:
            for container in r.containers().values():
                until(f"{pod}, {container['name']}: ready", READY_S, lambda pod=pod, container=container: self.probe(pod, container, "readinessProbe"))

    def stop(self, r: Rendered, pod: str) -> None:
        """As Kubernetes deletes a pod: the hook, the containers, then the sidecars, the last first, all within the grace."""
        spec, begun = r.pod()["spec"], time.monotonic()
        grace = spec["terminationGracePeriodSeconds"]
        sidecars = [c["name"] for c in spec["initContainers"] if "ports" in c]

        def end(container: dict) -> None:
            time.sleep(container.get("lifecycle", {}).get("preStop", {}).get("sleep", {}).get("seconds", 0))
            self.lab.docker("stop", "-t", grace, f"{pod}.{container['name']}")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(end, spec["containers"]))
        for name in reversed(sidecars):
            self.lab.docker("stop", "-t", grace, f"{pod}.{name}")
        took = time.monotonic() - begun
        assert took < grace, f"{pod} took {took:.0f} s to stop"
        names = [f"{pod}.{c['name']}" for c in [*spec["initContainers"], *spec["containers"]]]
        codes = self.lab.docker("inspect", "-f", "{{.Name}} {{.State.ExitCode}}", *names).split("\n")
        assert all(line.endswith(" 0") for line in codes if line), codes
        self.lab.docker("rm", "-f", *names, pod)
        shutil.rmtree(self.folder / pod)
        del self.addresses[pod]

    def helper(self, pod: dict) -> str:
        """Runs the only container of a pod outside the ring to its end; what it printed."""
        (container,) = pod["spec"]["containers"]
        options, command = self.options(pod["spec"], container, {})
        return self.lab.docker("run", "--rm", f"--network={NETWORK}", *options, *command).strip()

    def job(self, job: dict) -> str:
        """Runs a Job, again where its pod fails, as often as it says."""
        for pause in [10 * 2**attempt for attempt in range(job["spec"]["backoffLimit"])]:
            try:
                return self.helper(job["spec"]["template"])
            except RuntimeError as error:
                print(f"     {job['metadata']['name']}, once more: {str(error).strip().splitlines()[-1]}", flush=True)
                time.sleep(pause)
        return self.helper(job["spec"]["template"])

    def ask(self, pod: str, method: str, path: str, body: bytes | None = None) -> Response:
        """One request of the administrator to the router of a pod."""
        headers = {"Authorization": f"Bearer {self.secret('atoll-auth', 'admin-key')}"}
        return request(method, f"http://{self.addresses[pod]}:7700{path}", body, headers, READ_S + 10)

    def settled(self, members: list[str], whole: bool = True) -> bool | str:
        """Whether every pod knows exactly these members, and, unless that takes too long, all data is where it belongs."""
        for pod in self.addresses:
            cluster = self.ask(pod, "GET", "/v1/cluster").json()
            known = sorted(m["name"] for m in cluster["members"] if m["status"] == "member")
            health = self.ask(pod, "GET", "/v1/cluster/health").json()
            if known != members or whole and (health["status"] != "healthy" or health["pending_moves"]):
                return f"{pod}: {known} {health}"
        return True


def names(*ordinals: int) -> list[str]:
    return [f"{RELEASE}-{ordinal}" for ordinal in ordinals]


def install(lab) -> str:
    """`helm install` with the values as they come: three pods found their cluster, and nobody has an error to tell."""
    lab.pods = pods = Pods(lab)
    r = pods.render()
    lab.docker("tag", "atoll:test", r.pod()["spec"]["containers"][0]["image"])
    lab.docker("network", "create", NETWORK)
    begun = time.monotonic()
    pods.start_all(r, names(0, 1, 2))
    ready = time.monotonic()
    until("the cluster is founded", 60, lambda: pods.settled(names(0, 1, 2)))
    founded = time.monotonic()
    cluster = pods.ask("atoll-2", "GET", "/v1/cluster").json()
    assert cluster["partitions"] == 1024 and {m["zone"] for m in cluster["members"]} == set(ZONES), cluster
    complaints = errors(pods, r, names(0, 1, 2))
    assert not complaints, complaints[:5]
    return f"ready after {ready - begun:.0f} s, founded after {founded - begun:.0f} s"


def errors(pods: Pods, r: Rendered, of: list[str]) -> list[str]:
    """Lines of the logs that want a person."""
    found = []
    for pod in of:
        for name in r.containers():
            lines = pods.lab.engine.logs(f"{pod}.{name}").splitlines()
            found += [f"{pod}, {name}: {line}" for line in lines if re.search(r'"level": ?"ERROR"', line)]
    return found


def helm_test(lab) -> str:
    """The pod of `helm test`, through the Service."""
    pods = lab.pods
    (test,) = pods.render().of("Pod")
    return pods.helper(test).splitlines()[-1]


def grow(lab) -> str:
    """Two more pods join by themselves, and are ready when they have their data."""
    pods = lab.pods
    for number in range(200):
        answer = pods.ask(f"atoll-{number % 3}", "PUT", f"/v1/kv/carts/k{number}", b"v" * 1000)
        assert answer.status == 204, (answer.status, answer.body)
    r = pods.render("--set", "replicaCount=5")
    pods.start_all(r, names(3, 4))
    # A pod is also ready before it joins, while it owns nothing.
    until("five members", 60, lambda: pods.settled(names(0, 1, 2, 3, 4), whole=False))
    pods.wait_until_ready(r, names(3, 4))
    until("the data has moved", 60, lambda: pods.settled(names(0, 1, 2, 3, 4)))
    return "five members"


def shrink(lab) -> str:
    """The Jobs of a scale-down hand everything over: the one that finds out itself, then the one that is told, for which nothing is left."""
    pods = lab.pods
    r = pods.render()
    (rollback,) = [j for j in r.of("Job") if j["metadata"]["annotations"]["helm.sh/hook"] == "pre-rollback"]
    begun = time.monotonic()
    pods.job(rollback)
    took = time.monotonic() - begun
    said = pods.job(upgrade_job(pods))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda pod: pods.stop(r, pod), names(3, 4)))
    until("three members", 60, lambda: pods.settled(names(0, 1, 2)))
    whole(pods)
    return f"handed over in {took:.0f} s; {said or 'then nothing is left to do'}"


def upgrade_job(pods: Pods) -> dict:
    """As Helm renders it where it finds five replicas."""
    owned = {"labels": {"app.kubernetes.io/managed-by": "Helm"},
             "annotations": {"meta.helm.sh/release-name": RELEASE, "meta.helm.sh/release-namespace": NAMESPACE}}
    live = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": RELEASE, "namespace": NAMESPACE, **owned}, "spec": {"replicas": 5}}
    with ApiServer({f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{RELEASE}": live}) as api:
        r = pods.render("--set", "replicaCount=3", *api.helm_options())
    (job,) = [j for j in r.of("Job") if j["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"]
    assert job["spec"]["template"]["spec"]["containers"][0]["args"][-2:] == names(3, 4)
    return job


def whole(pods: Pods) -> None:
    """Everything that was written is there."""
    for number in range(200):
        answer = pods.ask(f"atoll-{number % 3}", "GET", f"/v1/kv/carts/k{number}?timeout_ms={READ_S * 1000}")
        assert (answer.status, answer.body) == (200, b"v" * 1000), (number, answer.status, answer.body[:200])


def come_back(lab) -> str:
    """Scaled up again, on the volumes that the removed nodes left: they join as new ones."""
    pods = lab.pods
    r = pods.render("--set", "replicaCount=5")
    pods.start_all(r, names(3, 4))
    until("five members again", 60, lambda: pods.settled(names(0, 1, 2, 3, 4), whole=False))
    whole(pods)
    aside = list((pods.folder / "claims").glob("*/removed-*/storage"))
    assert len(aside) == 2, aside
    return "five members"


def uninstall(lab) -> str:
    """All pods stop in order at the same time."""
    pods = lab.pods
    r, begun = pods.render(), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda pod: pods.stop(r, pod), list(pods.addresses)))
    lab.docker("network", "rm", NETWORK)
    return f"in {time.monotonic() - begun:.0f} s"
