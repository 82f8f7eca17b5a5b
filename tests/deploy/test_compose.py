"""The image and the composition for real: an engine of our own, three hosts of four processes, failures."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import random
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from urllib.parse import urlencode

import pytest
import yaml

from tests.deploy import image as packing
from tests.deploy import pods
from tests.deploy.cluster import OPEN, Door, Load, ask, lost, share_session
from tests.deploy.lab import Engine, compose_command, docker_client, run, walk
from tests.deploy.rendered import INSPECT, Rendered
from tests.deploy.sources import SERVICES
from tests.support.harness import until
from tests.support.http import get_json
from tests.support.tools import ROOT

pytestmark = [pytest.mark.isolated, pytest.mark.needs("dockerd", "docker-compose", "strip", "curl", "iptables", "promtool")]

IMAGE = "atoll:test"
PROMETHEUS = "prom/prometheus:test"
# The second goes on top of the first.
COMPOSITION = ["compose.yaml", "compose.secure.yaml"]
REDIS = "compose.redis.yaml"
HOSTS = ["h1", "h2", "h3"]
PROCESSES = ["membership", "storage", "router", "worker"]
RULES = "helm/atoll/rules/atoll.rules.yaml"


class Lab:
    """What the steps share."""

    def __init__(self, root: pathlib.Path, cache: pathlib.Path, bins: pathlib.Path, engine: Engine):
        self.root, self.cache, self.bins, self.engine = root, cache, bins, engine
        self.secrets = engine.folder / "context/docker/secrets"
        self.load = Load()
        self.files, self.door = COMPOSITION[:1], OPEN

    def docker(self, *args: object) -> str:
        return self.engine.docker(*args)

    def compose(self, *args: object) -> str:
        files = [arg for file in self.files for arg in ("-f", self.root / "docker" / file)]
        env = {**self.engine.env, "ATOLL_IMAGE": IMAGE, "PROMETHEUS_IMAGE": PROMETHEUS,
               "ATOLL_SECRET_FILE": str(self.secrets / "cluster_secret"), "ATOLL_HOST_SECRETS": str(self.secrets / "host")}
        return run(*compose_command(), "-p", "lab", *files, *args, env=env)

    def page(self, scheme: str) -> list[str]:
        """What the commands of the page answer that have such addresses."""
        lines = (self.root / "docker/README.md").read_text().splitlines()
        commands = [line for line in lines if line.startswith("curl ") and ("https:" in line) == (scheme == "https")]
        return [run("bash", "-c", f"{c} --silent --show-error --fail", cwd=self.secrets.parent.parent) for c in commands]

    def containers(self) -> dict[str, dict]:
        """What the engine knows of the container of each service."""
        ids = self.docker("ps", "-aq", "-f", "label=com.docker.compose.project=lab").split()
        about = json.loads(self.docker("inspect", *ids)) if ids else []
        return {container["Config"]["Labels"]["com.docker.compose.service"]: container for container in about}

    def id(self, service: str) -> str:
        return self.containers()[service]["Id"]

    def services(self) -> list[str]:
        return [*HOSTS, *(f"{host}-{process}" for host in HOSTS for process in PROCESSES)]

    def healthy(self) -> bool | str:
        """Whether every container is, and the cluster; else who is not."""
        containers = self.containers()
        states = {s: containers[s]["State"] for s in self.services()}
        bad = {s: state.get("Health", {}).get("Status", state["Status"]) for s, state in states.items()}
        bad = {s: status for s, status in bad.items() if status != "healthy"}
        if bad:
            logs = {s: self.docker("logs", "--tail", "3", containers[s]["Id"]) for s in list(bad)[:2]}
            return f"{bad} {logs}"
        return self.converged()

    def converged(self) -> bool | str:
        for host in HOSTS:
            health = ask(host, "GET", "/v1/cluster/health", door=self.door).json()
            if health["status"] != "healthy" or health["hints"]:
                return f"{host}: {health}"
        return True


def settings(lab: Lab) -> str:
    """The real binaries accept the settings and variables that the chart and the composition give them."""
    chart = lab.root / "helm/atoll"
    checked = 0
    values = [p for p in sorted((chart / "ci").glob("*-values.yaml")) if "gitops" not in p.name]
    for path in values:
        r = Rendered(run(lab.cache / "bin/helm4", "template", "atoll", chart, "-n", "shop", INSPECT, "-f", path))
        files = r.one("ConfigMap", "-config")["data"]
        for name, (_, file) in SERVICES.items():
            env = container_env(r.containers()[name])
            checked += accepts(lab, name, files[file], env)
    plain, secured = (yaml.safe_load((lab.root / "docker" / f).read_text())["services"] for f in COMPOSITION)
    for name, service in plain.items():
        command, env = service["command"], service.get("environment", {})
        if "--config" in command:
            text = (lab.root / "docker/config" / pathlib.Path(command[2]).name).read_text()
            checked += accepts(lab, command[0], text, env)
            checked += accepts(lab, command[0], text, env | secured[name]["environment"])
    refused = subprocess.run([lab.bins / "storage-node", "--print-config", "--set", "no_such_setting=1"], capture_output=True, check=False)
    assert refused.returncode == 78, "an unknown setting must stop a process with 78"
    return f"{checked} sets of settings"


def container_env(container: dict) -> dict[str, str]:
    """Variables as Kubernetes would resolve them."""
    env: dict[str, str] = {}
    for variable in container.get("env", []):
        field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
        value = {"metadata.name": "atoll-0", "spec.nodeName": "node-1"}.get(field, "zone-1") if field else variable["value"]
        for known, text in env.items():
            value = value.replace(f"$({known})", text)
        env[variable["name"]] = value
    return env


def accepts(lab: Lab, binary: str, text: str, env: dict[str, str]) -> int:
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        file.write(text)
        file.flush()
        command = [lab.bins / binary, "--config", file.name, "--print-config"]
        done = subprocess.run(command, capture_output=True, text=True, env={"PATH": os.environ["PATH"], **env}, check=False)
    assert done.returncode == 0, f"{binary}: {done.stderr.strip()}\n{text}"
    return 1


def image(lab: Lab) -> str:
    """The image from binaries."""
    packing.build(lab.engine, lab.engine.folder / "context", IMAGE, "--target", "prebuilt")
    return packing.check(lab.root, lab.engine, IMAGE)


def start(lab: Lab) -> str:
    """Everything starts, founds its cluster by itself and turns healthy."""
    make_secrets(lab)
    begun = time.monotonic()
    lab.compose("up", "-d")
    until("healthy", 120, lab.healthy)
    took = time.monotonic() - begun
    members = ask("h1", "GET", "/v1/cluster").json()["members"]
    assert sorted(m["name"] for m in members) == HOSTS, members
    for service, container in lab.containers().items():
        rights(service, container)
    return f"healthy after {took:.0f} s"


def make_secrets(lab: Lab) -> None:
    """What is there stays when it is asked for again."""
    env = {**lab.engine.env, "ATOLL_IMAGE": IMAGE, "PATH": f"{pathlib.Path(docker_client()).parent}:{os.environ['PATH']}"}
    found = []
    for _ in range(2):
        run(lab.root / "docker/make-secrets", lab.secrets, env=env)
        found.append({path: path.read_bytes() for path in lab.secrets.rglob("*") if path.is_file()})
    names = {"cluster_secret", "ca.crt", "ca.key", "admin-key", "peer-keys", "tls.crt", "tls.key", "keys.json"}
    made = {path.name for path in found[0]} - {".keys.json.lock"}
    assert made == names and found[0] == found[1], made


def rights(service: str, container: dict) -> None:
    """A process has those of its user, and can get no others."""
    lines = pathlib.Path(f"/proc/{container['State']['Pid']}/status").read_text().splitlines()
    status = dict(line.split(":\t", 1) for line in lines if ":\t" in line)
    assert set(status["Uid"].split() + status["Gid"].split()) == {str(packing.USER)}, (service, status)
    assert (int(status["CapEff"], 16), int(status["CapBnd"], 16), status["NoNewPrivs"]) == (0, 0, "1"), (service, status)
    assert container["HostConfig"]["ReadonlyRootfs"], service


def tour(lab: Lab) -> str:
    """What the page says; then put, get, siblings, merge, delete, through different hosts."""
    answers = lab.page("http")
    assert len(answers) > 1 and '{"book":1}' in answers[-1] and " 200 OK" in answers[-1], answers
    path = "/v1/kv/notes/alice"
    got = ask("h3", "GET", path)
    assert (got.status, got.body, got.headers["content-type"]) == (200, b'{"book":1}', "application/json")
    for host, value in [("h1", b'{"book":2}'), ("h2", b'{"pen":1}')]:
        assert ask(host, "PUT", path, value, X_Atoll_Context=got.context).status == 204
    both = ask("h3", "GET", path)
    assert both.status == 300 and both.headers["x-atoll-siblings"] == "2", (both.status, both.body)
    assert ask("h3", "PUT", path, b"merged", X_Atoll_Context=both.context).status == 204
    assert ask("h1", "GET", path).body == b"merged"
    assert ask("h2", "DELETE", path).status == 204
    gone = ask("h3", "GET", path)
    assert (gone.status, gone.headers.get("x-atoll-deleted")) == (404, "true")
    lab.docker("exec", lab.id("h1-router"), "atoll", "smoke")
    return f"{len(answers)} commands of the page, siblings, merge, delete, atoll smoke"


def rate(lab: Lab) -> str:
    """A router that grants each address one request a second refuses the others, and says when to come back."""
    settings = ["membership=h1:7720", "data_dir=/tmp/router", "limits.requests_per_s_per_address=1"]
    options = ["--network", "lab_ring", "-p", "127.0.0.1:7750:7700", "-v", f"{lab.root / 'docker/config'}:/etc/atoll:ro", "--tmpfs", "/tmp"]
    command = ["request-router", "--config", "/etc/atoll/router.toml", *(arg for s in settings for arg in ("--set", s))]
    router = lab.docker("run", "-d", *options, IMAGE, *command).strip()
    until("the router with a rate is ready", 20, lambda: ready(lab, router, 7701))
    connection = Door(hosts={"limited": ("127.0.0.1", 7750)}).connect("limited", 5)
    answers = []
    for _ in range(30):
        answers.append(connection.request("GET", "/v1/kv/notes/alice"))
    connection.close()
    lab.docker("rm", "-f", router)
    refused = [answer for answer in answers if answer.status == 429]
    assert answers[0].status == 404 and refused, [answer.status for answer in answers]
    assert {(a.headers["retry-after"], a.json()["code"]) for a in refused} == {("1", "too_many_requests")}
    return f"{len(refused)} of {len(answers)} requests refused"


def failures(lab: Lab) -> str:
    """A hang while names cannot be looked up, deaths and a cut under load: nothing is refused, nothing acknowledged is lost."""
    h3 = lab.id("h3")
    with lab.load as load:
        load.progress("all is well")
        with nameless(lab):
            lab.compose("pause", "h2-storage")
            load.progress("the storage node of h2 hangs", 20)
            lab.compose("unpause", "h2-storage")
            # What starts now goes where the last one went.
            lab.compose("restart", "h1-router", "h2-storage", "h3-membership", "h1-worker")
            load.progress("a process of each kind has begun anew", 20)
            until("healthy without a name service", 60, lab.healthy)
        lab.compose("kill", "-s", "KILL", "h3-storage", "h1-membership", "h2-router")
        load.progress("processes of three kinds are dead", 20)
        # The policy of restarts is for processes that end by themselves.
        lab.compose("start", "h3-storage", "h1-membership", "h2-router")
        until("healthy after kills", 90, lab.healthy)
        lab.docker("network", "disconnect", "lab_ring", h3)
        load.progress("h3 is cut off", 30)
        both_sides(lab)
        lab.docker("network", "connect", "--alias", "h3", "lab_ring", h3)
        load.progress("h3 is back", 30)
    until("converged after the cut", 120, lab.healthy)
    assert not load.refused, f"{len(load.refused)} writes refused: {load.refused[:3]}"
    missing = lost(load.acked)
    assert not missing, f"{len(missing)} of {len(load.acked)} lost: {missing[:5]}"
    apart = ask("h1", "GET", "/v1/kv/carts/apart")
    values = sorted(s["value"] for s in apart.json()["siblings"])
    assert (apart.status, values) == (300, ["majority", "minority"]), (apart.status, apart.body)
    return f"{len(load.acked)} writes acknowledged, {load.retried} after a retry, 0 refused, 0 lost"


@contextlib.contextmanager
def nameless(lab: Lab) -> Iterator[None]:
    """Whoever asks for the name of another host gets no answer."""
    containers = lab.containers()
    files = [pathlib.Path(containers[host]["ResolvConfPath"]) for host in HOSTS]
    before = [file.read_text() for file in files]
    for file in files:
        file.write_text("nameserver 127.0.0.2\n")
    yield
    for file, text in zip(files, before, strict=True):
        file.write_text(text)


def both_sides(lab: Lab) -> None:
    """Both sides of the cut take writes of one key."""
    # Connections from before would hide that a host no longer finds itself by its name.
    lab.docker("exec", lab.id("h3-router"), "atoll", "health", "--process", "h3:7711")
    until("the majority writes", 10, lambda: ask("h1", "PUT", "/v1/kv/carts/apart", b"majority").status == 204)
    put = ["atoll", "put", "carts", "apart", "minority", "--w", "1"]
    until("the minority writes", 20, lambda: lab.docker("exec", lab.id("h3-router"), *put) is not None)


def stop(lab: Lab) -> str:
    """A host stops under load, then all of them: every process ends by itself within its grace, and everything is
    there when they are back."""
    host = [f"h2-{process}" for process in PROCESSES]
    with Load() as load:
        load.progress("all is well")
        in_flight(lab)
        lab.compose("stop", *host)
        ended(lab, host)
        load.progress("h2 is stopped", 20)
        lab.compose("start", *host)
        until("healthy after the stop of h2", 90, lab.healthy)
    assert not load.refused, f"{len(load.refused)} writes refused: {load.refused[:3]}"
    begun = time.monotonic()
    lab.compose("stop")
    stopped = time.monotonic()
    ended(lab, lab.services())
    lab.compose("start")
    until("healthy after the stop of all", 90, lab.healthy)
    back = time.monotonic()
    missing = lost(lab.load.acked | load.acked, hosts=("h2",))
    assert not missing, f"{len(missing)} lost: {missing[:5]}"
    return f"all stopped within {stopped - begun:.0f} s, healthy again {back - stopped:.0f} s later"


def in_flight(lab: Lab) -> None:
    """A request that is half sent when its router is told to stop is answered."""
    router = lab.id("h2-router")
    # A router waits a second longer for each kilobyte that it has; on a busy machine the stop takes seconds to arrive.
    half = random.randbytes(40 << 10)
    connection = OPEN.connect("h2", 60).connection
    connection.putrequest("PUT", "/v1/kv/carts/slow")
    connection.putheader("Content-Length", str(2 * len(half)))
    connection.endheaders(half)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        stopped = pool.submit(lab.docker, "stop", router)
        until("the router is about to stop", 20, lambda: not ready(lab, router, 7701))
        assert not stopped.done(), "the router did not wait for a request in flight"
        connection.send(half)
        answer = connection.getresponse()
        assert answer.status == 204, (answer.status, answer.read())
        stopped.result()
    assert ask("h1", "GET", "/v1/kv/carts/slow").body == half + half


def ready(lab: Lab, container: str, port: int) -> bool:
    try:
        lab.docker("exec", container, "atoll", "health", "--process", f"127.0.0.1:{port}")
        return True
    except RuntimeError:
        return False


def ended(lab: Lab, services: list[str]) -> None:
    """Who is killed at the end of the grace has another code."""
    containers = lab.containers()
    states = {s: containers[s]["State"] for s in services}
    bad = {s: state for s, state in states.items() if (state["Status"], state["ExitCode"]) != ("exited", 0)}
    assert not bad, bad


def redis(lab: Lab) -> str:
    """The Redis protocol is off, until one more file switches it on."""
    assert not any(OPEN.has_redis(host) for host in HOSTS)
    lab.compose("stop")
    lab.files = [*lab.files, REDIS]
    lab.compose("up", "-d")
    until("healthy with the Redis protocol", 120, lab.healthy)
    share_session(OPEN, "plain")
    return "a session through all hosts"


def secure(lab: Lab) -> str:
    """The same cluster with API keys, signatures and TLS: what was written is there for who has a key, and for nobody else."""
    lab.compose("stop")
    lab.files = [*COMPOSITION, REDIS]
    lab.door = Door(lab.secrets / "ca.crt", (lab.secrets / "admin-key").read_text().strip())
    lab.compose("up", "-d")
    until("healthy with TLS", 120, lab.healthy)
    missing = lost(lab.load.acked, hosts=("h2",), door=lab.door)
    assert not missing, f"{len(missing)} lost: {missing[:5]}"
    answers = lab.page("https")
    assert len(answers) > 1 and '{"pen":1}' in answers[-1] and " 200 OK" in answers[-1], answers
    stranger = ask("h1", "GET", "/v1/kv/carts/bob", door=Door(lab.secrets / "ca.crt"))
    assert (stranger.status, stranger.json()["code"]) == (401, "unauthorized"), stranger.body
    try:
        plain = ask("h1", "GET", "/v1/kv/carts/bob")
        raise AssertionError(f"{plain.status} in clear")
    except OSError:
        pass
    key = f"ATOLL_API_KEY={(lab.secrets / 'admin-key').read_text().strip()}"
    lab.docker("exec", "-e", key, lab.id("h1-router"), "atoll", "smoke")
    further_key(lab)
    share_session(lab.door, "secure")
    assert Door(lab.secrets / "ca.crt").redis("h1", "GET", "secure").is_error(b"NOAUTH")
    return f"{len(answers)} commands of the page, atoll smoke; no answer in clear, 401 without a key; a new key works; Redis over TLS"


def further_key(lab: Lab) -> None:
    """A key that is made while everything runs is good for its scopes, soon and everywhere."""
    new = ["atoll", "keys", "new", "app", "--scope", "read", "--file", "/keys/keys.json"]
    key = lab.docker("run", "--rm", "--network=none", "-v", f"{lab.secrets / 'host'}:/keys", IMAGE, *new).strip()
    app = Door(lab.secrets / "ca.crt", key)
    for host in HOSTS:
        until(f"{host} knows the new key", 30, lambda host=host: ask(host, "GET", "/v1/kv/carts/bob", door=app).status == 200)
        assert ask(host, "DELETE", "/v1/kv/carts/bob", door=app).status == 403


def monitoring(lab: Lab) -> str:
    """Prometheus scrapes every process, under the names that it has on Kubernetes, and evaluates the rules of the chart.
    What rules and dashboards make of it is the matter of test_monitoring.py."""
    stand_in(lab)
    lab.compose("--profile", "monitoring", "up", "-d", "prometheus")
    wanted = {("compose", host, container) for host in HOSTS for container in SERVICES}
    until("all targets are scraped", 60, lambda: targets() == wanted or targets())
    names = {r["alert"] for g in yaml.safe_load((lab.root / RULES).read_text())["groups"] for r in g["rules"]}
    until("all rules are evaluated", 60, lambda: evaluated() == names or names - evaluated())
    return f"{len(wanted)} targets, {len(names)} rules"


def remove(lab: Lab) -> str:
    """Nothing of it stays but the image."""
    lab.compose("--profile", "monitoring", "down", "-v")
    left = lab.docker("ps", "-aq") + lab.docker("volume", "ls", "-q") + lab.docker("network", "ls", "-q", "-f", "name=lab")
    assert not left, left
    return ""


def prometheus(path: str, **query: str) -> dict:
    return get_json(f"http://127.0.0.1:9090{path}?{urlencode(query)}", 30)


def targets() -> set[tuple[str, str, str]]:
    """Those that answer, by the labels that dashboards and rules go by."""
    result = prometheus("/api/v1/query", query='up{job="atoll"} == 1')["data"]["result"]
    return {tuple(series["metric"][name] for name in ("namespace", "pod", "container")) for series in result}


def evaluated() -> set[str]:
    groups = prometheus("/api/v1/rules")["data"]["groups"]
    return {rule["name"] for group in groups for rule in group["rules"] if rule["health"] == "ok"}


def stand_in(lab: Lab) -> None:
    """An image of Debian's Prometheus with its libraries, in place of the published one."""
    folder = lab.engine.folder / "prometheus"
    needed = ["/usr/bin/prometheus"]
    needed += [word for word in run("ldd", needed[0]).split() if word.startswith("/")]
    for path in needed:
        target = folder / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(os.path.realpath(path), target)
    (folder / "prometheus").mkdir()
    archive = lab.engine.folder / "prometheus.tar"
    run("tar", "-C", folder, "-cf", archive, ".")
    lab.docker("import", "-c", 'ENTRYPOINT ["/usr/bin/prometheus"]', archive, PROMETHEUS)


@pytest.fixture
def lab(pytestconfig, cache, lab_folder):
    """With --bin, the binaries must be static."""
    bins = pathlib.Path(pytestconfig.option.bin or packing.build_binaries(ROOT))
    packing.pack(ROOT, bins, lab_folder / "context")
    return Lab(ROOT, cache, bins, Engine(lab_folder))


@pytest.mark.compose
def test_compose(lab):
    lab.engine.start()
    walk([settings, image, start, tour, rate, failures, stop, redis, secure, monitoring, remove, pods.install, pods.helm_test, pods.uninstall], lab)


@pytest.mark.pods
def test_pods(lab):
    lab.engine.start()
    walk([image, pods.install, pods.helm_test, pods.grow, pods.shrink, pods.come_back, pods.uninstall], lab)
